"""The schemas of this API, as clients read them."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.image import tasks
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import fields

_TEXT = {"type": ["null", "string"]}
_STATUSES = ["queued", "saving", "uploading", "importing", "active", "deactivated", "deleted"]
_TYPES: dict[str, dict[str, Any]] = {
    "id": {"type": "string", "pattern": "^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$"},
    "status": {"type": "string", "enum": _STATUSES, "readOnly": True},
    "size": {"type": ["null", "integer"], "readOnly": True},
    "virtual_size": {"type": ["null", "integer"], "readOnly": True},
}
_IMAGE_RESPONSE = {"name": str, "properties": object, "additionalProperties": {"type": str}, "links": list}
_IMAGES_RESPONSE = {"name": object, "properties": dict, "links": list}
_MEMBERS_RESPONSE = {"name": str, "properties": {"members": {"type": str, "items": object}, "schema": {"type": str}}}


def _image() -> dict[str, Any]:
    properties: dict[str, Any] = {}
    for name in sorted(fields.BASE - {"locations", "direct_url"}):
        shown = fields.CHECKS.get(name) or _TYPES.get(name) or _TEXT
        properties[name] = shown | ({"readOnly": True} if name in fields.READ_ONLY and name != "id" else {})
    return {
        "name": "image",
        "properties": properties,
        "additionalProperties": {"type": "string"},
        "links": [
            {"rel": "self", "href": "{self}"},
            {"rel": "enclosure", "href": "{file}"},
            {"rel": "describedby", "href": "{schema}"},
        ],
    }


_MEMBER = {
    "name": "member",
    "properties": {
        "image_id": {"type": "string"},
        "member_id": {"type": "string"},
        "status": {"type": "string", "enum": ["pending", "accepted", "rejected"]},
        "created_at": {"type": "string"},
        "updated_at": {"type": "string"},
        "schema": {"type": "string", "readOnly": True},
    },
}
_TASK = {
    "name": "task",
    "properties": dict.fromkeys(("id", "type", "owner", "image_id", "user_id", "request_id", "message"), _TEXT)
    | dict.fromkeys(("created_at", "updated_at", "expires_at", "self", "schema"), _TEXT)
    | {name: {"type": ["null", "object"]} for name in ("input", "result")}
    | {"status": tasks.STATUS},
}


def listing(name: str, item: dict[str, Any]) -> dict[str, Any]:
    """The schema of a list that comes in pages."""
    texts = {key: {"type": "string"} for key in ("first", "next", "schema")}
    return {
        "name": name,
        "properties": {name: {"type": "array", "items": item}} | texts,
        "links": [{"rel": "first", "href": "{first}"}, {"rel": "next", "href": "{next}"}],
    }


@route("GET", "/schemas/image", needs="any", returns=_IMAGE_RESPONSE)
def image(request: Request) -> dict[str, Any]:
    return _image()


@route("GET", "/schemas/images", needs="any", returns=_IMAGES_RESPONSE)
def images(request: Request) -> dict[str, Any]:
    return listing("images", _image())


@route("GET", "/schemas/task", needs="any")
def task(request: Request) -> dict[str, Any]:
    return _TASK


@route("GET", "/schemas/tasks", needs="any", returns=_IMAGES_RESPONSE)
def task_list(request: Request) -> dict[str, Any]:
    return listing("tasks", _TASK)


@route("GET", "/schemas/member", needs="any")
def member(request: Request) -> dict[str, Any]:
    return _MEMBER


@route("GET", "/schemas/members", needs="any", returns=_MEMBERS_RESPONSE)
def members(request: Request) -> dict[str, Any]:
    return {
        "name": "members",
        "properties": {"members": {"type": "array", "items": _MEMBER}, "schema": {"type": "string"}},
    }
