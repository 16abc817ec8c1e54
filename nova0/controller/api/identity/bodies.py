"""Converts the request bodies of the Identity API to the arguments of the identity service."""

from __future__ import annotations

from typing import Any, TypeVar

from nova0.controller.formats import validation as v
from nova0.controller.identity.attributes import Attributes

A = TypeVar("A", bound=Attributes)
IMMUTABLE = v.obj({"immutable": {"type": ["boolean", "null"]}})  # The options of a domain, project or role.


def parse(struct: type[A], body: dict[str, Any], *ignored: str) -> A:
    """Build a struct from a validated body. Keys that are neither fields nor `ignored` become custom attributes."""
    fields = {name: value for name, value in body.items() if name in struct.__struct_fields__ and name != "extra"}
    extra = {name: value for name, value in body.items() if name not in fields and name not in ignored}
    return struct(extra=extra, **fields)
