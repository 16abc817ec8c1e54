"""Lists and manages the cells of this cloud, and its link to a parent. See docs/how-to/cells.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.cells import topology
from nova0.controller.cells.child import access
from nova0.controller.cells.parent import links
from nova0.controller.cells.tables import CellRow
from nova0.controller.formats import validation as v
from nova0.objects.cell import NAME_PATTERN, Site

_WEIGHT = {"type": "number", "minimum": -1_000_000, "maximum": 1_000_000}
_NEW = {
    "name": {"type": "string", "maxLength": 31, "pattern": NAME_PATTERN},
    "token": v.secret({"type": "string", "maxLength": 32_768}),
    "url": v.TEXT,
    "weight_offset": _WEIGHT,
}
_CHANGES = {"enabled": {"type": "boolean"}, "weight_offset": _WEIGHT}
_CELL = {"name": str, "state": str, "status": str, "sites": list}


@route("GET", "/cells", returns={"cells": [_CELL], "parent": object})
def index(request: Request) -> dict[str, Any]:
    """List the cells with the state of their links. Only an administrator sees the details and the parent."""
    cells, servers = links.listed(request)
    parent = request.store.read(topology.parent) if request.context.is_admin else None
    return {
        "cells": [_view(request, cell, servers.get(cell.name, 0)) for cell in cells],
        "parent": parent and {"cell_name": parent.name, "domain_id": parent.id, "since": seconds_z(parent.linked_at)},
    }


@route(
    "POST",
    "/cells",
    needs="admin",
    success=201,
    also=(502,),
    body=v.wrapped("cell", _NEW, ["name", "token"]),
    returns={"cell": _CELL},
)
def add(request: Request) -> dict[str, Any]:
    """Link the cloud that issued the token. For an existing cell, this replaces the address and the credential."""
    return _one(request, links.add(request, **request.body["cell"]))


@route("PATCH", "/cells/<name>", needs="admin", body=v.wrapped("cell", _CHANGES), returns={"cell": _CELL})
def update(request: Request, name: str) -> dict[str, Any]:
    return _one(request, links.update(request, name, **request.body["cell"]))


@route("DELETE", "/cells/<name>", needs="admin", success=204, query={"force": v.BOOLEAN}, query_strict="2.1")
def remove(request: Request, name: str) -> None:
    """Unlink a cell. With `force`, its servers disappear from this cloud and keep running at their site."""
    links.remove(request, name, force=v.truth(request.query.get("force")))


@route("POST", "/cell-tokens", needs="admin", raw=True, success=201, returns={"cell_token": object})
def create_token(request: Request) -> dict[str, Any]:
    """Create a token with which one parent can link this cloud. It is shown only once."""
    return {"cell_token": {"token": access.invite(request), "expires_in_s": access.INVITATION_LIFETIME_S}}


@route("DELETE", "/cell-parent", needs="admin", success=204)
def revoke(request: Request) -> None:
    """Revoke the parent's credential. Its projects and servers stay in this cloud."""
    access.revoke(request)


def _one(request: Request, cell: CellRow) -> dict[str, Any]:
    return {"cell": _view(request, cell, links.listed(request)[1].get(cell.name, 0))}


def _view(request: Request, cell: CellRow, servers: int) -> dict[str, Any]:
    unreported = Site(path=cell.name, id=cell.cloud_id, is_up=False, is_enabled=cell.is_enabled)
    own, *below = (_site(request, site) for site in topology.sites_in(cell) or [unreported])
    view = own | {"since": seconds_z(cell.changed_at), "sites": below}
    if request.context.is_admin:
        view |= {"url": cell.url, "error": cell.error, "servers": servers, "weight_offset": cell.weight_offset}
    return view


def _site(request: Request, site: Site) -> dict[str, Any]:
    view: dict[str, Any] = {
        "name": site.path,
        "state": "up" if site.is_up else "down",
        "status": "enabled" if site.is_enabled else "disabled",
    }
    if request.context.is_admin:
        view |= {"hosts": site.hosts, "free_memory_mb": sum(mb * hosts for mb, hosts in site.free_memory)}
    return view
