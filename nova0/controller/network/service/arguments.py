"""The argument types that the entry points share."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, TypeVar

import msgspec

T = TypeVar("T")
# A precondition receives the row inside the transaction, before any change, and raises an error to prevent the change.
Precondition = Callable[[Any], None]
fields_of = cache(msgspec.structs.fields)


def unconditional(row: Any) -> None:
    """Accept a row in any state."""


class Spec(msgspec.Struct):
    """The attributes of a new resource, or the changes to an existing one.

    An omitted attribute is None, or UNSET if None is a meaningful value for it.
    """

    def given(self, *names: str) -> dict[str, Any]:
        """Return the attributes that were not omitted, by their public names. `names` restricts the result."""
        return {
            field.encode_name: value
            for field in fields_of(type(self))
            if (not names or field.encode_name in names) and (value := getattr(self, field.name)) is not field.default
        }

    def copy_to(self, row: Any, *names: str) -> None:
        """Set the given attributes on a row, without saving it."""
        for name, value in self.given(*names).items():
            setattr(row, name, value)


def or_default(value: T | None, default: T) -> T:
    return default if value is None else value
