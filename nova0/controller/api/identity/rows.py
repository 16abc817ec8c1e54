"""Rows of the identity store: by their id, and saved under a name that must be free."""

from __future__ import annotations

from typing import Any, NoReturn, TypeVar

import peewee

from nova0.controller import errors
from nova0.controller.db.base_table import Table

Row = TypeVar("Row", bound=Table)


def found(table: type[Row], id: str, kind: str) -> Row:
    """Inside a store closure: the row. ApiError 404 where there is none."""
    return table.one("id", id) or missing(kind, id)


def missing(kind: str, id: str) -> NoReturn:
    """In Keystone's words."""
    raise errors.NotFound(f"Could not find {kind}: {id}.")


def saved(row: Row, kind: str, name: str, *, new: bool = False) -> Row:
    """In a transaction. ApiError 409 where another has that `name`."""
    try:
        row.save(force_insert=new)
    except peewee.IntegrityError:
        raise taken(kind, name) from None
    return row


def taken(kind: str, name: str) -> errors.ApiError:
    return errors.Conflict(f"Conflict occurred attempting to store {kind} - Duplicate entry found with name {name}.")


def room_for_one(column: Any, user_id: str, most: int, what: str) -> None:
    """In a closure: ApiError 403 where so many rows have that user in the column. They are listed without pages."""
    if column.model.select().where(column == user_id).count() >= most:
        raise errors.Forbidden(
            f"Unable to create additional {what}, maximum of {most} already exceeded for user: delete one that is not "
            "needed."
        )
