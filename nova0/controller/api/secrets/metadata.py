"""The metadata of a secret, which is not encrypted. Keys are stored in lowercase, as in Barbican."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import views
from nova0.controller.errors import Conflict, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.secrets import service

_ALL = v.obj({"metadata": v.mapping(v.TEXT, most=service.MAX_METADATA)}, ["metadata"])
_ITEM = v.obj({"key": v.KEY, "value": v.TEXT}, ["key", "value"])


@route("GET", "/secrets/<id>/metadata")
def index(request: Request, id: str) -> dict[str, Any]:
    return {"metadata": views.find(request, id).metadata}


@route("PUT", "/secrets/<id>/metadata", needs="member", success=201, body=_ALL)
def replace(request: Request, id: str) -> dict[str, Any]:
    service.edit_metadata(request, id, lambda _: {key.lower(): one for key, one in request.body["metadata"].items()})
    return {"metadata_ref": views.url(request)}


@route("POST", "/secrets/<id>/metadata", needs="member", success=201, body=_ITEM)
def add(request: Request, id: str) -> dict[str, Any]:
    key, value = request.body["key"].lower(), request.body["value"]

    def added(metadata: dict[str, str]) -> dict[str, str]:
        if key in metadata:
            raise Conflict(f"Secret {id} already has the metadata key {key}.")
        return metadata | {key: value}

    service.edit_metadata(request, id, added)
    return {"key": key, "value": value}


@route("GET", "/secrets/<id>/metadata/<key>")
def show(request: Request, id: str, key: str) -> dict[str, Any]:
    return {"key": key.lower(), "value": _having(views.find(request, id).metadata, key)[key.lower()]}


@route("PUT", "/secrets/<id>/metadata/<key>", needs="member", body=_ITEM)
def update(request: Request, id: str, key: str) -> dict[str, Any]:
    key, value = key.lower(), request.body["value"]
    if request.body["key"].lower() != key:
        raise Conflict("The key in the body differs from the key in the URL.")
    service.edit_metadata(request, id, lambda metadata: _having(metadata, key) | {key: value})
    return {"key": key, "value": value}


@route("DELETE", "/secrets/<id>/metadata/<key>", needs="member", success=204)
def delete(request: Request, id: str, key: str) -> None:
    service.edit_metadata(request, id, lambda old: {one: old[one] for one in _having(old, key) if one != key.lower()})


def _having(metadata: dict[str, str], key: str) -> dict[str, str]:
    if key.lower() not in metadata:
        raise NotFound.of("Metadata key", key)
    return metadata
