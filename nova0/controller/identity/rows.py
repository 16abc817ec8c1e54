"""Finds, saves and commits identity rows, with the error messages of Keystone."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NoReturn, TypeVar

import peewee

from nova0.controller import errors
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import Table

Row = TypeVar("Row", bound=Table)
T = TypeVar("T")


def commit(caller: Caller, closure: Callable[[], T]) -> T:
    """Run a write transaction, then invalidate the token cache of every API worker.

    The cache is also invalidated after an error, because the outcome of a commit can be unknown.
    """
    try:
        return caller.store.write(closure)
    finally:
        caller.services.tokens.forget()


def get_row(table: type[Row], id: str, kind: str) -> Row:
    """Return a row inside a transaction, or raise NotFound."""
    return table.one("id", id) or not_found(kind, id)


def not_found(kind: str, id: str, resource: str = "") -> NoReturn:
    raise errors.NotFound(f"Could not find {kind}: {id}.", resource=resource or kind.replace(" ", "_"))


def save_unique(row: Row, kind: str, name: str, *, new: bool = False) -> Row:
    """Save a row inside a transaction. Raise Conflict if another row has the same name."""
    try:
        row.save(force_insert=new)
    except peewee.IntegrityError:
        raise duplicate(kind, name) from None
    return row


def duplicate(kind: str, name: str) -> errors.ApiError:
    message = f"Conflict occurred attempting to store {kind} - Duplicate entry found with name {name}."
    return errors.Conflict(message, "Duplicate", resource=kind)


def check_user_limit(column: Any, user_id: str, limit: int, what: str) -> None:
    """Raise Forbidden if `limit` rows already have the user in `column`. Call it inside a transaction."""
    if column.model.select().where(column == user_id).count() >= limit:
        raise errors.Forbidden(
            f"Unable to create additional {what}, maximum of {limit} already exceeded for user: delete one that is not "
            "needed.",
            "OverQuota",
        )
