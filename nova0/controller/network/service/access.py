"""Decides which rows a caller may read and change."""

from __future__ import annotations

from typing import Any

import peewee

from nova0.controller import errors
from nova0.controller.caller import Caller
from nova0.controller.db.sql.pages import FALSE


def owner(caller: Caller, project_id: str | None, tenant_id: str | None = None) -> str:
    """Return the project of a new resource, by default the caller's. `tenant_id` is an alias of `project_id`."""
    asked = project_id or tenant_id
    if asked and tenant_id not in (None, asked):
        raise errors.BadRequest("tenant_id and project_id must match.", "HTTPBadRequest")
    if asked and asked != caller.context.project_id and not caller.context.is_admin:
        raise errors.Forbidden("project_id: only an admin can create resources for another project.")
    found = asked or caller.context.project_id
    if not found:
        raise errors.BadRequest("project_id: use a token scoped to a project, or specify a project.")
    return str(found)


def visible(caller: Caller, table: Any, *more: Any) -> Any:
    """Select all rows for an admin, and otherwise the project's rows and those that match a condition in `more`."""
    selected = table.select()
    if caller.context.is_admin:
        return selected
    condition = table.project_id == caller.context.project_id if caller.context.project_id else FALSE
    for also in more:
        condition = condition | also
    return selected.where(condition)


def find(caller: Caller, table: type[peewee.Model], id: str, what: str, *more: Any) -> Any:
    """Return a visible row, or raise NotFound. Call it inside a transaction."""
    row = visible(caller, table, *more).where(table.id == id).first()  # type: ignore[attr-defined]
    if row is None:
        raise errors.NotFound.of(what, id, f"{what.replace(' ', '')}NotFound")
    return row


def owned(caller: Caller, row: Any, what: str) -> Any:
    """Return the row if the caller may change it. Raise Forbidden if it is only shared with the caller."""
    if not caller.context.can_see(row.project_id):
        raise errors.Forbidden(f"{what} {row.id} belongs to another project.", "PolicyNotAuthorized")
    return row
