"""The record sets of one zone, or of all visible zones."""

from __future__ import annotations

from functools import cache, partial
from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.dns import recordsets, syntax, zones
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.api.v2.listing import DESCRIPTION, RESOURCE, TTL
from nova0.controller.dns.api.v2.zones import DELETED, progress
from nova0.controller.dns.tables import RecordSetRow, ZoneRow, spelled
from nova0.controller.formats import validation as v

_PATH = "/zones/<zone_id>/recordsets"
_FIELDS = {
    "name": v.TEXT,
    "type": v.TEXT,
    "records": {
        "type": "array",
        "minItems": 1,
        "maxItems": 4000,
        "items": {"type": "string", "maxLength": syntax.MAX_RECORD},
    },
    "ttl": v.or_null(TTL),
    "description": DESCRIPTION,
}
_FILTERS = listing.columns("name", "type", "ttl", "description") | {
    "data": "records",
    "status": "(SELECT CASE WHEN dns_recordset.serial <= applied THEN 'ACTIVE' WHEN fault != '' THEN 'ERROR' "
    "ELSE 'PENDING' END FROM dns_zone WHERE dns_zone.id = zone_id)",
}


@route("GET", _PATH, **listing.declared("recordsets", _FILTERS))
@route("GET", "/recordsets", **listing.declared("recordsets", _FILTERS))
def index(request: Request, zone_id: str = "") -> dict[str, Any]:
    if zone_id:
        where, values = "zone_id = ?", [request.store.read(lambda: zones.visible(request, zone_id)).id]
    elif request.context.is_admin:
        where, values = "TRUE", []
    else:
        where, values = zones.visibility(request)
        where = f"zone_id IN (SELECT id FROM dns_zone WHERE {where})"  # noqa: S608
    zone_of = cache(partial(ZoneRow.known, "id"))
    return listing.page(
        request,
        "recordsets",
        RecordSetRow,
        _FILTERS,
        lambda row: _view(request, row, zone_of(row.zone_id)),
        where,
        values,
    )


@route("GET", f"{_PATH}/<recordset_id>", returns=RESOURCE)
def show(request: Request, zone_id: str, recordset_id: str) -> dict[str, Any]:
    return _view(request, *recordsets.get(request, zone_id, recordset_id))


@route("GET", "/recordsets/<recordset_id>", success=301, returns=RESOURCE)
def locate(request: Request, recordset_id: str) -> Answer:
    shown = _view(request, *recordsets.get(request, None, recordset_id))
    return Answer(shown, headers={"Location": shown["links"]["self"]})


@route("POST", _PATH, needs="member", success=202, body=v.obj(_FIELDS, ["name", "type", "records"]), returns=RESOURCE)
def create(request: Request, zone_id: str) -> dict[str, Any]:
    return _view(request, *recordsets.create(request, zone_id, **request.body))


@route("PUT", f"{_PATH}/<recordset_id>", needs="member", success=202, body=v.obj(_FIELDS), returns=RESOURCE)
def update(request: Request, zone_id: str, recordset_id: str) -> dict[str, Any]:
    return _view(request, *recordsets.update(request, zone_id, recordset_id, **request.body))


@route("DELETE", f"{_PATH}/<recordset_id>", needs="member", success=202, returns=RESOURCE)
def delete(request: Request, zone_id: str, recordset_id: str) -> dict[str, Any]:
    return _view(request, *recordsets.delete(request, zone_id, recordset_id)) | DELETED


def _view(request: Request, row: RecordSetRow, zone: ZoneRow) -> dict[str, Any]:
    shown = listing.shown(request, row, f"/zones/{zone.id}/recordsets", *_FIELDS, "zone_id", "project_id", "version")
    return shown | progress(zone, row) | {"zone_name": spelled(zone), "managed": bool(row.source)}
