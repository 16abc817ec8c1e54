"""Properties of a server: list, merge, replace, and one by one. Its host is notified after each change."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas.server import METADATA
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import server_metadata as service
from nova0.controller.compute.service import servers
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v

ALL = v.obj({"metadata": METADATA}, ["metadata"])
ONE = v.obj({"meta": {**METADATA, "minProperties": 1, "maxProperties": 1}}, ["meta"])
PATH = "/servers/<server_id>/metadata"


@route("GET", PATH, needs="reader", returns={"metadata": dict})
def listed(request: Request, server_id: str) -> dict[str, Any]:
    return {"metadata": _read(request, server_id)}


@route("POST", PATH, needs="member", body=ALL, returns={"metadata": dict})
def merge(request: Request, server_id: str) -> dict[str, Any]:
    return {"metadata": service.merge(request, server_id, request.body["metadata"])}


@route("PUT", PATH, needs="member", body=ALL, returns={"metadata": dict})
def replace(request: Request, server_id: str) -> dict[str, Any]:
    return {"metadata": service.replace(request, server_id, request.body["metadata"])}


@route("GET", PATH + "/<key>", needs="reader", returns={"meta": dict})
def show(request: Request, server_id: str, key: str) -> dict[str, Any]:
    metadata = _read(request, server_id)
    if key not in metadata:
        raise NotFound("Metadata item was not found")
    return {"meta": {key: metadata[key]}}


@route("PUT", PATH + "/<key>", needs="member", body=ONE, returns={"meta": object})
def put(request: Request, server_id: str, key: str) -> dict[str, Any]:
    meta = request.body["meta"]
    if key not in meta:
        raise BadRequest("Request body and URI mismatch")
    service.merge(request, server_id, meta)
    return {"meta": meta}


@route("DELETE", PATH + "/<key>", needs="member", success=204)
def delete(request: Request, server_id: str, key: str) -> None:
    service.delete(request, server_id, key)


def _read(request: Request, server_id: str) -> dict[str, str]:
    return servers.get(request, server_id).metadata
