"""Values as Neutron's clients send them: numbers and truths also as texts, MAC addresses in any form."""

from __future__ import annotations

from typing import Any

from nova0.controller.formats import validation as v
from nova0.controller.numbers import signed

TRUTH = {"type": "boolean"}
_TRUTHS = dict.fromkeys(("true", "t", "yes", "y", "on", "1"), True) | dict.fromkeys(
    ("false", "f", "no", "n", "off", "0"), False
)


def plain(schema: dict[str, Any], item: dict[str, Any]) -> dict[str, Any]:
    """The attributes, each as the kind of value its schema wants."""
    return {name: _plain(schema["properties"].get(name, {}), value) for name, value in item.items()}


def _plain(schema: dict[str, Any], value: Any) -> Any:
    kinds = schema.get("type", ())
    if schema.get("format") == "mac" and isinstance(value, str):
        return v.plain_mac(value) or value
    if "properties" in schema and isinstance(value, dict):
        return plain(schema, value)
    if "items" in schema and isinstance(value, list):
        return [_plain(schema["items"], one) for one in value]
    if "string" in kinds:
        return value
    if "boolean" in kinds and isinstance(value, str | int):
        return _TRUTHS.get(str(value).lower(), value)
    if "integer" in kinds and isinstance(value, str):
        number = signed(value.strip())
        return value if number is None else number
    if "integer" in kinds and isinstance(value, float) and value.is_integer():
        return int(value)
    return value
