"""Zones, their name servers and their shares."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.dns import contents, serving, shares, syntax, zones
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.api.v2.listing import DESCRIPTION, RESOURCE, TTL
from nova0.controller.dns.api.v2.service import is_set
from nova0.controller.dns.tables import POOL_ID, RecordSetRow, ZoneRow, ZoneShareRow
from nova0.controller.formats import validation as v
from nova0.controller.hosts import privacy

DELETED = {"status": "PENDING", "action": "DELETE"}
ATTRIBUTES = v.mapping(v.TEXT, most=32) | {"properties": {"pool_id": {"enum": [POOL_ID]}}}
_STORED = {"name": v.TEXT, "email": v.TEXT, "ttl": TTL, "description": DESCRIPTION, "attributes": ATTRIBUTES}
_FIELDS = _STORED | {
    "type": v.missing("secondary zones", "PRIMARY", "primary"),
    "masters": v.missing("secondary zones", [], None),
    "pool_id": {"enum": [POOL_ID]},
}
_FILTERS = listing.columns("name", "email", "ttl", "description", "project_id") | {
    "type": "'PRIMARY'",
    "status": "CASE WHEN serial <= applied THEN 'ACTIVE' WHEN fault != '' THEN 'ERROR' ELSE 'PENDING' END",
}
_SHARE_FILTERS = listing.columns("target_project_id")


def progress(zone: ZoneRow, row: ZoneRow | RecordSetRow) -> dict[str, str]:
    """Return the status and the pending action of a zone or a record set."""
    status = zone.status_of(row.serial)
    return {"status": status, "action": "NONE" if status == "ACTIVE" else "UPDATE" if row.version > 1 else "CREATE"}


@route("GET", "/zones", **listing.declared("zones", _FILTERS))
def index(request: Request) -> dict[str, Any]:
    where, values = request.store.read(lambda: zones.listable(request))
    return listing.page(request, "zones", ZoneRow, _FILTERS, partial(_view, request), where, values)


@route("GET", "/zones/<zone_id>", returns=RESOURCE)
def show(request: Request, zone_id: str) -> dict[str, Any]:
    return request.store.read(lambda: _view(request, zones.visible(request, zone_id)))


@route("POST", "/zones", needs="member", success=202, body=v.obj(_FIELDS, ["name"]), returns=RESOURCE)
def create(request: Request) -> dict[str, Any]:
    if "email" not in request.body:  # The schema omits this rule, so that a secondary zone gets its own refusal.
        raise syntax.invalid("A zone needs the field email")
    return request.store.read(partial(_view, request, zones.create(request, **_stored(request))))


@route("PATCH", "/zones/<zone_id>", needs="member", success=202, body=v.obj(_FIELDS), returns=RESOURCE)
def update(request: Request, zone_id: str) -> dict[str, Any]:
    return request.store.read(partial(_view, request, zones.update(request, zone_id, **_stored(request))))


@route("DELETE", "/zones/<zone_id>", needs="member", success=202, returns=RESOURCE)
def delete(request: Request, zone_id: str) -> dict[str, Any]:
    zone = zones.delete(request, zone_id, with_shares=is_set(request, "X-Designate-Delete-Shares"))
    return request.store.read(partial(_view, request, zone)) | DELETED


@route("GET", "/zones/<zone_id>/nameservers", returns={"nameservers": list, "addresses": list})
def list_name_servers(request: Request, zone_id: str) -> dict[str, Any]:
    request.store.read(lambda: zones.visible(request, zone_id))
    return {"nameservers": ns_records(), "addresses": request.store.read(serving.addresses)}


@route("GET", "/zones/<zone_id>/shares", **listing.declared("shared_zones", _SHARE_FILTERS))
def list_shares(request: Request, zone_id: str) -> dict[str, Any]:
    request.store.read(lambda: zones.owned(request, zone_id))
    return listing.page(
        request, "shared_zones", ZoneShareRow, _SHARE_FILTERS, partial(_share, request), "zone_id = ?", [zone_id]
    )


@route("GET", "/zones/<zone_id>/shares/<zone_share_id>", returns=RESOURCE)
def show_share(request: Request, zone_id: str, zone_share_id: str) -> dict[str, Any]:
    return _share(request, request.store.read(lambda: shares.find(request, zone_id, zone_share_id)))


@route(
    "POST",
    "/zones/<zone_id>/shares",
    needs="member",
    success=201,
    body=v.obj({"target_project_id": v.NAME}, ["target_project_id"]),
    returns=RESOURCE,
)
def create_share(request: Request, zone_id: str) -> dict[str, Any]:
    return _share(request, shares.create(request, zone_id, **request.body))


@route("DELETE", "/zones/<zone_id>/shares/<zone_share_id>", needs="member", success=204)
def delete_share(request: Request, zone_id: str, zone_share_id: str) -> None:
    shares.delete(request, zone_id, zone_share_id)


def ns_records() -> list[dict[str, Any]]:
    return [{"hostname": name, "priority": number} for number, name in enumerate(contents.name_servers(), 1)]


def _stored(request: Request) -> dict[str, Any]:
    return {key: value for key, value in request.body.items() if key in _STORED}


def _view(request: Request, zone: ZoneRow) -> dict[str, Any]:
    fixed: dict[str, Any] = {
        "pool_id": POOL_ID,
        "type": "PRIMARY",
        "masters": [],
        "transferred_at": None,
    }
    return (
        listing.shown(request, zone, "/zones", *_STORED, "project_id", "serial", "version")
        | fixed
        | progress(zone, zone)
        | {"shared": bool(ZoneShareRow.where("zone_id = ? LIMIT 1", zone.id))}
        | ({"fault": privacy.for_caller(request.context, zone.fault)} if zone.fault else {})
    )


def _share(request: Request, row: ZoneShareRow) -> dict[str, Any]:
    return listing.shown(request, row, f"/zones/{row.zone_id}/shares", "zone_id", "project_id", "target_project_id")
