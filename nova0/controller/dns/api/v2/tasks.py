"""Imports and exports of zone files."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.dns import tasks, zone_file
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.api.v2.listing import RESOURCE
from nova0.controller.dns.api.v2.zones import ATTRIBUTES
from nova0.controller.dns.tables import ZoneTaskRow
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation as v

_FILTERS = listing.columns("status", "message", "zone_id")
_IMPORT = v.obj(
    {"zonefile": {"type": "string", "maxLength": zone_file.MAX_BYTES}, "attributes": ATTRIBUTES}, ["zonefile"]
)


@route(
    "POST",
    "/zones/tasks/imports",
    needs="member",
    success=202,
    raw=True,
    content_types=("text/dns",),
    query={"name": v.TEXT},
    also=(429,),
    returns=RESOURCE,
)
def create_import(request: Request) -> dict[str, Any]:
    """Import a zone file, which can also be the value of `zonefile` in JSON. `name` is for a file without an origin."""
    body: dict[str, Any] = {}
    if request.content_type == "text/dns":
        raw = bodies.read_whole(request.environ, bodies.declared_length(request.environ), zone_file.MAX_BYTES)
    elif request.content_type == "application/json":
        v.check(_IMPORT, body := bodies.read_json(request.environ))
        raw = body.pop("zonefile").encode()
    else:
        raise ApiError(415, "The Content-Type must be text/dns or application/json.")
    task = tasks.import_zone(request, raw, request.query.get("name") or "", **body)
    # Designate always answers PENDING, but `nova0 dns import` of earlier releases needs an error in this answer.
    return _view(request, task) | ({} if task.status == "ERROR" else {"status": "PENDING"})


@route("POST", "/zones/<zone_id>/tasks/export", needs="member", success=202, also=(413,), returns=RESOURCE)
def create_export(request: Request, zone_id: str) -> dict[str, Any]:
    """Create an export. Clients expect the status PENDING here, and the next request shows COMPLETE."""
    return _view(request, tasks.export_zone(request, zone_id)) | {"status": "PENDING"}


@route("GET", "/zones/tasks/exports/<task_id>/export", gives="text/dns", also=(406, 413))
def download(request: Request, task_id: str) -> Answer:
    if not any(one in (request.header("Accept") or "*/*") for one in ("text/dns", "text/*", "*/*")):
        raise ApiError(406, "A zone file has the type text/dns.")
    return Answer(
        tasks.exported_file(request, task_id).encode(),
        headers={"Content-Type": "text/dns", "X-Content-Type-Options": "nosniff"},
    )


@route("GET", "/zones/tasks/imports", **listing.declared("imports", _FILTERS))
@route("GET", "/zones/tasks/exports", **listing.declared("exports", _FILTERS))
def index(request: Request) -> dict[str, Any]:
    own = [] if request.context.is_admin else [request.project_id]
    where, kind = "kind = ?" + " AND project_id = ?" * len(own), _kind(request)
    return listing.page(request, f"{kind}s", ZoneTaskRow, _FILTERS, partial(_view, request), where, [kind, *own])


@route("GET", "/zones/tasks/imports/<task_id>", returns=RESOURCE)
@route("GET", "/zones/tasks/exports/<task_id>", returns=RESOURCE)
def show(request: Request, task_id: str) -> dict[str, Any]:
    return _view(request, request.store.read(lambda: tasks.find(request, _kind(request), task_id)))


@route("DELETE", "/zones/tasks/imports/<task_id>", needs="member", success=204)
@route("DELETE", "/zones/tasks/exports/<task_id>", needs="member", success=204)
def delete(request: Request, task_id: str) -> None:
    tasks.delete(request, _kind(request), task_id)


def _kind(request: Request) -> str:
    return request.path.split("/")[3].removesuffix("s")


def _view(request: Request, row: ZoneTaskRow) -> dict[str, Any]:
    shown = listing.shown(request, row, f"/zones/tasks/{row.kind}s", *_FILTERS, "project_id")
    if row.kind == "export":
        shown["location"] = f"designate://v2/zones/tasks/exports/{row.id}/export"
        shown["links"]["export"] = f"{shown['links']['self']}/export"
    return shown | {"version": 1}
