"""How many of each resource a project may have: checked here, shown and changed under quotas."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.network.resources import Resource, declared
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.quota.limits import NETWORK, unified


def defaults() -> dict[str, int]:
    """By the names of the resources that are counted."""
    return {one.name: one.quota for one in declared() if one.quota is not None}


def of_project(project_id: str) -> dict[str, int]:
    """Inside a store closure: the limits of a project, -1 for none."""
    registered = unified(NETWORK, "") | unified(NETWORK, project_id)
    known = {name: registered.get(name, value) for name, value in defaults().items()}
    rows = QuotaRow.select().where(QuotaRow.project_id == project_id, QuotaRow.resource.in_(list(known)))
    return known | {row.resource: row.hard_limit for row in rows}


def used(project_id: str, resource: Resource) -> int:
    table: Any = resource.table
    return int(table.select().where(table.project_id == project_id).count())


def check(resource: Resource, project_id: str) -> None:
    """Inside a store closure, before one more is made: ApiError 409 when the project has as many as it may."""
    limit = of_project(project_id)[resource.name]
    if limit >= 0 and used(project_id, resource) >= limit:
        raise errors.Conflict(f"Quota exceeded for resources: ['{resource.name}'].", "OverQuota")
