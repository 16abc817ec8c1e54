"""How many of each resource a project may have: checked here, shown and changed under quotas."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.network.resources import Resource, declared
from nova0.controller.quota.enforcement import effective_limits, exceeded
from nova0.controller.quota.limits import NETWORK


def defaults() -> dict[str, int]:
    """By the names of the resources that are counted."""
    return {one.name: one.quota for one in declared() if one.quota is not None}


def of_project(project_id: str) -> dict[str, int]:
    """Inside a store closure: the limits of a project, -1 for none."""
    return effective_limits(defaults(), NETWORK, project_id)


def used(project_id: str, resource: Resource) -> int:
    table: Any = resource.table
    return int(table.select().where(table.project_id == project_id).count())


def check(resource: Resource, project_id: str) -> None:
    """Inside a store closure, before one more is made: ApiError 409 when the project has as many as it may."""
    if exceeded(of_project(project_id), {resource.name: 1}, lambda: {resource.name: used(project_id, resource)}):
        raise errors.Conflict(f"Quota exceeded for resources: ['{resource.name}'].", "OverQuota")
