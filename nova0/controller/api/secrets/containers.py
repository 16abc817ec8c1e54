"""Containers and their secrets."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import search, views
from nova0.controller.api.secrets.service import body_of_deletion
from nova0.controller.formats import validation as v
from nova0.controller.secrets import containers

_ENTRY = v.obj({"name": v.or_null(v.TEXT), "secret_ref": v.LONG_TEXT}, ["secret_ref"])
_CREATE = v.obj(
    {
        "name": v.or_null(v.TEXT),
        "type": {"enum": ["generic", *containers.TYPES]},
        "secret_refs": {"type": ["array", "null"], "maxItems": containers.MAX_ENTRIES, "items": _ENTRY},
    },
    ["type"],
)


@route("POST", "/containers", needs="member", success=201, body=_CREATE, returns={"container_ref": str})
def create(request: Request) -> Answer:
    body = request.body
    references = [(one.get("name"), one["secret_ref"]) for one in body.get("secret_refs") or ()]
    return views.created(request, "container", containers.create(request, body.get("name"), body["type"], references))


@route("GET", "/containers", query=search.CONTAINERS_QUERY, returns={"containers": list, "total": int})
def index(request: Request) -> dict[str, Any]:
    return views.page_of_rows(request, "containers", search.containers(request))


@route("GET", "/containers/<id>")
def show(request: Request, id: str) -> dict[str, Any]:
    return views.view(request, views.find(request, id))


@route("DELETE", "/containers/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    containers.delete(request, id)


@route("POST", "/containers/<id>/secrets", needs="member", success=201, body=_ENTRY, returns={"container_ref": str})
def add_secret(request: Request, id: str) -> Answer:
    containers.add_secret(request, id, request.body.get("name"), request.body["secret_ref"])
    return views.created(request, "container", id)


@route("DELETE", "/containers/<id>/secrets", needs="member", success=204, also=(413, 415), raw=True, takes=_ENTRY)
def remove_secret(request: Request, id: str) -> None:
    body = body_of_deletion(request, _ENTRY)
    containers.remove_secret(request, id, body.get("name"), body["secret_ref"])
