"""What the things of identity keep beside their own fields: attributes under names of the caller's, and
options. Nothing sent is dropped: it is kept and shown, or refused by name."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Protocol

import msgspec

from nova0.controller import errors
from nova0.controller.api import validation as v

MOST_BYTES = 16 << 10  # of all attributes of one thing, as JSON: lists show them, and have no pages
IMMUTABLE = v.obj({"immutable": {"type": ["boolean", "null"]}})  # `options` of what can be made so


class Kept(Protocol):
    """A row that has options."""

    id: Any
    options: Any


def take(row: Any, kind: str, wanted: dict[str, Any], fields: Collection[str], most_bytes: int = MOST_BYTES) -> None:
    """Set on `row` (not saved) what `wanted` holds beside `fields`. ApiError 400 for another id, and beyond the bounds.

    A thing sent back whole, with its own id and links, is taken.
    """
    if wanted.get("id", row.id) != row.id:
        raise errors.BadRequest(f"{kind}.id is assigned by the service and cannot be set.")
    more = {name: value for name, value in wanted.items() if name not in fields and name not in ("id", "links")}
    extra = row.extra | more
    if len(extra) > v.MOST_PROPERTIES:
        raise errors.BadRequest(
            f"{kind}: {len(extra)} extra attributes were given, but at most {v.MOST_PROPERTIES} are allowed."
        )
    size = len(msgspec.json.encode(extra)) if more else 0
    if size > most_bytes:
        raise errors.BadRequest(
            f"{kind}: the extra attributes are {size} bytes of JSON, but at most {most_bytes} are allowed"
        )
    row.extra = extra
    if "options" in fields:
        options = row.options | wanted.get("options", {})
        row.options = {name: value for name, value in options.items() if value is not None}  # null takes one away


def is_immutable(row: Kept) -> bool:
    return row.options.get("immutable") is True


def may_change(row: Kept, kind: str, wanted: dict[str, Any]) -> None:
    """ApiError 403 where `row` is immutable, and `wanted` does more than end that."""
    ends = set(wanted) == {"options"} and wanted["options"].get("immutable", True) in (False, None)
    if is_immutable(row) and not ends:
        raise errors.Forbidden(
            f"The {kind} {row.id} is immutable. First set its immutable option to false in a separate request."
        )


def may_delete(row: Kept, kind: str) -> None:
    """ApiError 403 where `row` is immutable."""
    if is_immutable(row):
        raise errors.Forbidden(
            f"The {kind} {row.id} is immutable and cannot be deleted. Set its immutable option to false first."
        )
