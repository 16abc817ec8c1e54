"""The schemas of metadata definitions: the same ones check what comes in and are read by clients."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.image.schemas import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.image.metadefs import PARTS

NAME = {"type": "string", "minLength": 1, "maxLength": 80, "pattern": r"[^\x00-\x1f\x7f/]*"}  # a part of a path
# Clients send back what they were shown; these are passed over.
READ_ONLY = dict.fromkeys(("created_at", "updated_at", "self", "schema"), v.TEXT)
_SHORT = {"type": "string", "maxLength": 80}
_FLAG = {"type": "boolean"}
_COUNT = {"type": "integer", "minimum": 0, "maximum": 2**31 - 1}
_NUMBER = {"type": "number", "minimum": -(2**63), "maximum": 2**63 - 1}
_VALUE = _NUMBER | v.LONG_TEXT | {"type": ["string", "number", "boolean", "null"]}
_TYPE = {"type": "string", "enum": ["array", "boolean", "integer", "number", "object", "string"]}


def _list(item: dict[str, Any], most: int = 256) -> dict[str, Any]:
    return {"type": "array", "maxItems": most, "items": item}


_DEFINITION = v.obj(
    {
        "name": NAME,
        "title": v.TEXT,
        "description": v.LONG_TEXT,
        "type": _TYPE,
        "default": _VALUE | _list(_VALUE) | {"type": ["string", "number", "boolean", "null", "array"]},
        "enum": _list(_VALUE),
        "items": v.obj({"type": _TYPE, "enum": _list(_VALUE)}),
        "operators": _list(_SHORT),
        "required": _list(_SHORT),
        "pattern": v.LONG_TEXT,
        **dict.fromkeys(("minimum", "maximum"), _NUMBER),
        **dict.fromkeys(("minLength", "maxLength", "minItems", "maxItems"), _COUNT),
        **dict.fromkeys(("readonly", "uniqueItems", "additionalItems"), _FLAG),
    },
    ["title", "type"],
)
_PROPERTIES = v.mapping(_DEFINITION, NAME, PARTS["properties"][1])
PROPERTY = _DEFINITION | {"required": ["name", "title", "type"]}
OBJECT = v.obj(
    {"name": NAME, "description": v.LONG_TEXT, "required": _list(_SHORT), "properties": _PROPERTIES} | READ_ONLY,
    ["name"],
)
TAG = v.obj({"name": NAME} | READ_ONLY, ["name"])
TAGS = v.obj({"tags": _list(TAG, PARTS["tags"][1])}, ["tags"])
ASSOCIATION = v.obj({"name": NAME, "prefix": _SHORT, "properties_target": _SHORT} | READ_ONLY, ["name"])
VISIBILITY = {"type": "string", "enum": ["public", "private"]}
NAMESPACE = v.obj(
    {
        "namespace": NAME,
        "display_name": v.or_null(_SHORT),
        "description": {"type": ["string", "null"], "maxLength": 500},
        "visibility": VISIBILITY,
        "protected": _FLAG,
        "owner": v.TEXT,
        "properties": _PROPERTIES,
        "objects": _list(OBJECT, PARTS["objects"][1]),
        "tags": _list(TAG, PARTS["tags"][1]),
        "resource_type_associations": _list(ASSOCIATION, PARTS["resource_type_associations"][1]),
    }
    | READ_ONLY,
    ["namespace"],
)
_SERVED = {
    "namespace": NAMESPACE,
    "namespaces": listing("namespaces", NAMESPACE),
    "object": OBJECT,
    "objects": listing("objects", OBJECT),
    "property": PROPERTY,
    "properties": v.obj({"properties": _PROPERTIES, "schema": v.TEXT}),
    "tag": TAG,
    "tags": listing("tags", TAG),
    "resource_type": ASSOCIATION,
    "resource_types": listing("resource_type_associations", ASSOCIATION),
}


@route("GET", "/schemas/metadefs/<name>", needs="any", returns={"name": object})
def show(request: Request, name: str) -> dict[str, Any]:
    if name not in _SERVED:
        raise errors.NotFound.of("Schema", name)
    return {"name": "resource_type_association" if name == "resource_type" else name} | _SERVED[name]
