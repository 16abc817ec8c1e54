"""Tags of a server (from 2.26): short words to find it by."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from nova0.controller.api.compute.schemas.server import TAG, TAGS
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import server_tags as service
from nova0.controller.compute.service import servers
from nova0.controller.errors import NotFound
from nova0.controller.formats import validation as v

PATH = "/servers/<server_id>/tags"


@route("GET", PATH, needs="reader", since="2.26", returns={"tags": object})
def listed(request: Request, server_id: str) -> dict[str, Any]:
    return {"tags": servers.get(request, server_id).tags}


@route("PUT", PATH, needs="member", since="2.26", body=v.obj({"tags": TAGS}, ["tags"]), returns={"tags": list})
def replace(request: Request, server_id: str) -> dict[str, Any]:
    return {"tags": service.replace(request, server_id, set(request.body["tags"]))}


@route("DELETE", PATH, needs="member", since="2.26", success=204)
def clear(request: Request, server_id: str) -> None:
    service.replace(request, server_id, set())


@route("GET", PATH + "/<tag>", needs="reader", since="2.26", success=204)
def has(request: Request, server_id: str, tag: str) -> None:
    if tag not in servers.get(request, server_id).tags:
        raise NotFound(f"Server {server_id} has no tag '{tag}'")


@route("PUT", PATH + "/<tag>", needs="member", since="2.26", success=204, also=(201,), returns=None)
def add(request: Request, server_id: str, tag: str) -> Answer:
    """201 when it is new, 204 when it was there."""
    v.check(TAG, tag)
    is_new = service.add(request, server_id, tag)
    href = f"{request.prefix}/servers/{server_id}/tags/{quote(tag)}"
    return Answer(status=201 if is_new else 204, headers={"Location": href})


@route("DELETE", PATH + "/<tag>", needs="member", since="2.26", success=204)
def remove(request: Request, server_id: str, tag: str) -> None:
    service.remove(request, server_id, tag)
