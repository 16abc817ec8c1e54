"""Creates, lists and deletes the launch profiles of a project."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import profiles as service
from nova0.controller.formats import validation as v

_VALUE = {
    "anyOf": [
        {"type": "string", "maxLength": 65535},
        {"enum": [True]},
        {"type": "array", "maxItems": 128, "items": v.LONG_TEXT},
    ]
}
_OPTIONS = v.mapping(v.secret(_VALUE), v.KEY | {"pattern": "[a-z][a-z0-9-]*"})
_NEW = v.wrapped("profile", {"name": v.TITLE, "options": _OPTIONS}, ["name", "options"])
_PROFILE = {"id": str, "name": str, "options": object, "created_at": str}


@route("GET", "/profiles", needs="reader", returns={"profiles": [_PROFILE]})
def index(request: Request) -> dict[str, Any]:
    return {"profiles": [_view(row) for row in service.of_project(request)]}


@route("POST", "/profiles", needs="member", success=201, body=_NEW, returns={"profile": _PROFILE})
def create(request: Request) -> dict[str, Any]:
    return {"profile": _view(service.create(request, **request.body["profile"]))}


@route("GET", "/profiles/<id>", needs="reader", returns={"profile": _PROFILE})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"profile": _view(service.get(request, id))}


@route("DELETE", "/profiles/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)


def _view(row: service.ProfileRow) -> dict[str, Any]:
    return {"id": row.id, "name": row.name, "options": row.options, "created_at": seconds_z(row.created_at)}
