"""The PTR records of floating IPs. Each has the key REGION:ID."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.dns import reverse
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.api.v2.listing import DESCRIPTION, RESOURCE, TTL
from nova0.controller.dns.api.v2.zones import progress
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.network.routing.tables import FloatingIpRow

_PATH = "/reverse/floatingips"
_BODY = v.obj({"ptrdname": v.or_null(v.TEXT), "ttl": v.or_null(TTL), "description": DESCRIPTION}, ["ptrdname"])
_FILTERS = listing.columns("address")


@route("GET", _PATH, **listing.declared("floatingips", _FILTERS))
def index(request: Request) -> dict[str, Any]:
    where, values = ("TRUE", []) if request.context.is_admin else ("project_id = ?", [request.project_id])
    return listing.page(request, "floatingips", FloatingIpRow, _FILTERS, partial(_view, request), where, values)


@route("GET", f"{_PATH}/<key>", returns=RESOURCE)
def show(request: Request, key: str) -> dict[str, Any]:
    return request.store.read(lambda: _view(request, reverse.find(request, _id(request, key))))


@route("PATCH", f"{_PATH}/<key>", needs="member", success=202, body=_BODY, returns=RESOURCE)
def update(request: Request, key: str) -> dict[str, Any]:
    return reverse.update(request, _id(request, key), partial(_view, request), **request.body)


def _id(request: Request, key: str) -> str:
    region, colon, id = key.rpartition(":")
    if not colon:
        raise BadRequest(f"Specify a floating IP as {request.services.region}:ID.")
    if region != request.services.region:
        raise NotFound(f"Only the floating IPs of the region {request.services.region} have PTR records.", "not_found")
    return id


def _view(request: Request, row: FloatingIpRow) -> dict[str, Any]:
    key = f"{request.services.region}:{row.id}"
    shown = {"id": key, "address": row.address, "description": row.ptr.get("description")}
    shown["links"] = {"self": f"{request.prefix}{_PATH}/{key}"}
    if not (found := reverse.record_of(row)):
        return shown | {"ptrdname": None, "ttl": None, "status": "INACTIVE", "action": "NONE"}
    zone, record = found
    ttl = zone.ttl if record.ttl is None else record.ttl
    return shown | {"ptrdname": record.records[0], "ttl": ttl} | progress(zone, record)
