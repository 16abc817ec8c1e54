"""Resolves and checks the network quotas. Call these functions inside a transaction."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.network.resources import Resource, declared
from nova0.controller.network.spec import SPEC
from nova0.controller.quota.enforcement import effective_limits, exceeded


def defaults() -> dict[str, int]:
    """Return the default limits by resource name."""
    return {one.name: one.quota for one in declared() if one.quota is not None}


def of_project(project_id: str) -> dict[str, int]:
    """Return the project's limits by resource name. -1 means unlimited."""
    return effective_limits(defaults(), SPEC.catalog_ids, project_id)


def used(project_id: str, resource: Resource) -> int:
    table: Any = resource.table
    return int(table.select().where(table.project_id == project_id).count())


def check(resource: Resource, project_id: str) -> None:
    """Raise Conflict if one more such resource would exceed the quota of the project."""
    if exceeded(of_project(project_id), {resource.name: 1}, lambda: {resource.name: used(project_id, resource)}):
        kind = resource.title.lower().replace(" ", "_")
        raise errors.Conflict(f"Quota exceeded for resources: ['{resource.name}'].", "OverQuota", resource=kind)
