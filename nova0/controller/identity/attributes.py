"""The arguments for creating and updating identity resources: custom attributes, options and expiry times."""

from __future__ import annotations

import time
from typing import Any, Protocol, TypeVar

import msgspec
from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.formats.times import iso_micro_z, seconds_of

T = TypeVar("T")
MAX_EXTRA_ATTRIBUTES = 128
MAX_EXTRA_BYTES = 16 << 10  # The JSON size of one resource's custom attributes. Unpaginated lists include them.


class Attributes(msgspec.Struct, kw_only=True):
    """The values to set on a resource. A field that is UNSET keeps its current or default value."""

    extra: dict[str, Any] = msgspec.field(default_factory=dict)  # Custom attributes, which are stored as given.

    def specified(self) -> dict[str, Any]:
        """Return the fields that are set, without the custom attributes."""
        fields = msgspec.structs.asdict(self)
        return {name: value for name, value in fields.items() if value is not UNSET and name != "extra"}


class AttributesWithOptions(Attributes, kw_only=True):
    options: dict[str, Any] | UnsetType = UNSET  # The value None removes an option.


class RowWithOptions(Protocol):
    id: Any
    options: Any


def or_default(value: T | UnsetType, default: T) -> T:
    return default if value is UNSET else value


def assign(row: Any, wanted: Attributes, *names: str) -> None:
    """Copy the named fields to the row, unless they are UNSET."""
    for name in names:
        if (value := getattr(wanted, name)) is not UNSET:
            setattr(row, name, value)


def apply(row: Any, kind: str, wanted: Attributes, max_bytes: int = MAX_EXTRA_BYTES) -> None:
    """Merge custom attributes and options into the row without saving it. Raise BadRequest if they are too large.

    The resource's own `id` and its `links` are ignored, because clients send back what they have read.
    """
    if wanted.extra.get("id", row.id) != row.id:
        raise errors.BadRequest(f"{kind}.id is assigned by the service and cannot be set.")
    more = {name: value for name, value in wanted.extra.items() if name not in ("id", "links")}
    extra = row.extra | more
    if len(extra) > MAX_EXTRA_ATTRIBUTES:
        raise errors.BadRequest(
            f"{kind}: {len(extra)} extra attributes were given, but at most {MAX_EXTRA_ATTRIBUTES} are allowed."
        )
    size = len(msgspec.json.encode(extra)) if more else 0
    if size > max_bytes:
        raise errors.BadRequest(
            f"{kind}: the extra attributes are {size} bytes of JSON, but at most {max_bytes} are allowed"
        )
    row.extra = extra
    if isinstance(wanted, AttributesWithOptions):
        options = row.options | (wanted.options or {})
        row.options = {name: value for name, value in options.items() if value is not None}


def is_immutable(row: RowWithOptions) -> bool:
    return row.options.get("immutable") is True


def check_mutable(row: RowWithOptions, kind: str, wanted: AttributesWithOptions | None = None) -> None:
    """Raise Forbidden if the row is immutable, unless `wanted` does nothing but clear that option."""
    fields = wanted.specified() if wanted and not wanted.extra else {}
    unlocks = set(fields) == {"options"} and fields["options"].get("immutable", True) in (False, None)
    if is_immutable(row) and not unlocks:
        raise errors.Forbidden(
            f"The {kind} {row.id} is immutable. First set its immutable option to false in a separate request."
        )


def check_deletable(row: RowWithOptions, kind: str) -> None:
    if is_immutable(row):
        raise errors.Forbidden(
            f"The {kind} {row.id} is immutable and cannot be deleted. Set its immutable option to false first."
        )


def format_expiry(seconds: float | None) -> str | None:
    """Format the expiry time of a password or an application credential as Keystone does."""
    return None if seconds is None else iso_micro_z(seconds).removesuffix("Z")


def parse_expiry(text: str | None) -> float | None:
    """Convert an ISO 8601 time to seconds since the epoch. Raise BadRequest if it is in the past."""
    if text and seconds_of(text) <= time.time():
        raise errors.BadRequest(f"Invalid input for field/attribute expires_at. Value: {text}. It is in the past.")
    return seconds_of(text) if text else None
