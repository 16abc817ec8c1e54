"""Finds secrets and containers, and applies their ACLs. The service functions check the caller's role."""

from __future__ import annotations

import re
from typing import Any, Literal, TypeVar

from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, Forbidden, NotFound
from nova0.controller.secrets.tables import Row, SecretRow

R = TypeVar("R", bound=Row)
Action = Literal["show", "use", "change", "delete"]
_REFERENCE = re.compile(r"(?:\S*/(secrets|containers)/)?([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})/?")


def parse_reference(reference: str) -> tuple[str | None, str]:
    """Return the collection and the ID in a URL, whose host is ignored. A bare UUID has no collection."""
    found = _REFERENCE.fullmatch(reference.strip().lower())
    if found is None:
        raise BadRequest("The reference must be the URL or the UUID of a secret or a container.")
    return found[1], found[2]


def find(context: RequestContext, table: type[R], id: str, action: Action) -> R:
    """Return a row inside a transaction, or raise NotFound or Forbidden. An expired secret can only be deleted.

    As in Barbican, an administrator whose token is for another project can show and delete a secret, but not use it.
    """
    row: Any = table.one("id", id)
    if row is None or (action != "delete" and table is SecretRow and row.expires_at and row.expires_at <= now()):
        raise NotFound.of(table.noun, id)
    is_excluded = row.is_private and row.creator_id != context.user_id and not context.is_admin
    if not (
        (row.project_id == context.project_id and not is_excluded)
        or (action in ("show", "use") and context.user_id in row.readers)
        or (action in ("show", "delete") and context.is_admin)
    ):
        raise Forbidden(f"You may not {action} {table.noun.lower()} {id}: it is private or belongs to another project.")
    return row


def listed(context: RequestContext, table: type[Row]) -> Any:
    """Return the SQL condition for the project's rows, without the private ones of other users."""
    own = table.project_id == context.project_id
    return own if context.is_admin else own & (~table.is_private | (table.creator_id == context.user_id))
