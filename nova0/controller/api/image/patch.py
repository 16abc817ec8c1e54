"""Changes of an image as JSON patch, in the two forms Glance has had."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.image import views
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.formats.keywords import shown
from nova0.controller.image import fields
from nova0.controller.image.service import images as service

_NEW = "application/openstack-images-v2.1-json-patch"
_OLD = "application/openstack-images-v2.0-json-patch"
_OPERATIONS = ("add", "replace", "remove")
_MOST = 256  # changes at once: twice the properties an image may have


def _schema() -> dict[str, Any]:
    """For the OpenAPI document: a change in the new form or in the old one."""
    pointer = {"anyOf": [{"enum": [f"/{name}" for name in fields.CHECKS]}, {"type": "string", "pattern": "/.+"}]}
    new: dict[str, Any] = {"op": {"enum": list(_OPERATIONS)}, "path": pointer}
    named = [new, *({one: pointer} for one in _OPERATIONS)]
    forms = [v.obj(one | {"value": {}}, list(one), extra=True) for one in named]
    return {"type": "array", "maxItems": _MOST, "items": {"anyOf": forms}}


@route("PATCH", "/images/<image_id>", needs="member", content_types=(_NEW, _OLD), takes=_schema)
def update(request: Request, image_id: str) -> dict[str, Any]:
    changes = _changes(request.body, old=request.content_type == _OLD)
    return views.view(service.update(request, image_id, changes))


def _changes(body: Any, *, old: bool) -> list[service.Change]:
    """Parse a JSON patch. Raise BadRequest, naming the entry that is invalid."""
    if not isinstance(body, list):
        raise errors.BadRequest("Request body must be a JSON array of operation objects.")
    if len(body) > _MOST:
        raise errors.BadRequest(f"The request body has {len(body)} operations; at most {_MOST} are allowed.")
    found = []
    for index, one in enumerate(body):
        if not isinstance(one, dict):
            raise errors.BadRequest(f"Operations must be JSON objects; number {index} is not.")
        operation = next((name for name in _OPERATIONS if name in one), None) if old else one.get("op")
        if operation not in _OPERATIONS:
            raise errors.BadRequest(
                f"Invalid operation: {shown(operation)}. It must be one of the following: add, remove, replace."
            )
        pointer = one.get(operation) if old else one.get("path")
        if operation != "remove" and "value" not in one:
            raise errors.BadRequest(f'Operation "{operation}" requires a member named "value".')
        found.append(service.Change(operation, _name(pointer), one.get("value")))
    return found


def _name(pointer: Any) -> str:
    if not isinstance(pointer, str) or not pointer.startswith("/") or pointer.endswith("/") or pointer == "/":
        raise errors.BadRequest(f"Invalid JSON pointer for this resource: {shown(pointer)}: it must be /attribute.")
    if pointer.startswith("/locations/"):
        return "locations"  # refused by its name
    if "/" in pointer[1:]:
        raise errors.BadRequest(f"JSON pointer {shown(pointer)}: only whole attributes can be changed.")
    return pointer[1:].replace("~1", "/").replace("~0", "~")
