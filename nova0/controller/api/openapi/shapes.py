"""Converts the response shape that a route declares in `returns` to JSON Schema.

    str, int, float, bool, list, dict   a value of that type
    object                              any value
    None                                null, or no body at all
    {"id": str}                         an object with at least these members
    [SHAPE]                             an array of that shape
    (SHAPE, SHAPE)                      either shape

`returns` can also map statuses, or the first microversions in which they apply, to shapes. Without `returns`, only the
type in the handler's return annotation is described.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.api.microversion import Version
from nova0.controller.api.resource import Route, at

Schema = dict[str, Any]
NOTHING: Schema = {"type": "null"}
_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "integer", float: "number", None: "null"}


def responses(route: Route, version: Version) -> list[tuple[int, Schema]]:
    """Return each status that the handler itself returns, with the schema of its body."""
    annotation = str(route.function.__annotations__.get("return", ""))
    if annotation == "NoReturn":
        return []
    default = object if "|" in annotation else {"None": None, "dict": dict}.get(annotation.partition("[")[0], object)
    shape = at(route.returns, version) if route.returns else default
    if not (isinstance(shape, dict) and all(isinstance(key, int) for key in shape)):
        shape = dict.fromkeys([at(route.success, version), *(status for status in route.also if status < 400)], shape)
    return [
        (status, schema_of(one))
        for status, body in shape.items()
        for one in (body if isinstance(body, tuple) else [body])
    ]


def schema_of(shape: Any) -> Schema:
    if isinstance(shape, dict):
        return with_members({name: schema_of(value) for name, value in shape.items()})
    if isinstance(shape, list):
        return {"type": "array", "items": schema_of(shape[0])}
    if isinstance(shape, tuple):
        return any_of([schema_of(one) for one in shape])
    return {} if shape is object else {"type": _TYPES[shape]}


def any_of(schemas: list[Schema]) -> Schema:
    distinct = [one for index, one in enumerate(schemas) if one not in schemas[:index]]
    return {} if not distinct or {} in distinct else distinct[0] if len(distinct) == 1 else {"anyOf": distinct}


def with_members(members: dict[str, Schema]) -> Schema:
    return {"type": "object", "required": list(members), "properties": members}
