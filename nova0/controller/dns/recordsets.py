"""Changes record sets for users. Each function returns the record set and its zone."""

from __future__ import annotations

from typing import Any

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.dns import contents, syntax, zones
from nova0.controller.dns.tables import RecordSetRow, ZoneRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.system.threads import offload_for

Found = tuple[RecordSetRow, ZoneRow]


@service_call("dns GET /zones/{id}/recordsets/{id}", needs="reader", resource="recordset")
def get(caller: Caller, zone_id: str | None, id: str) -> Found:
    return caller.store.read(lambda: _visible(caller, zone_id, id))


@service_call("dns POST /zones/{id}/recordsets", needs="member", resource="recordset")
def create(caller: Caller, zone_id: str, *, name: str, type: str, records: list[str], **columns: Any) -> Found:
    name, type, columns["spelling"] = syntax.name(name, allows_wildcard=True), type.upper(), name
    syntax.check_owner(caller.store.read(lambda: zones.visible(caller, zone_id)).name, name, type)
    parsed = offload_for(caller.context.project_id, syntax.records, type, records)

    def closure() -> Found:
        zone = zones.visible(caller, zone_id)
        is_owner = caller.context.can_see(zone.project_id)
        if type == "NS" and not is_owner:  # A delegation would hide the owner's records below its name.
            raise Forbidden(f"Only the owner of {zone.name} can add NS records.")
        row = RecordSetRow(
            project_id=zone.project_id if is_owner else caller.project_id, name=name, type=type, **columns
        )
        return contents.put(zone, row, parsed), zone

    return caller.store.write(closure)


@service_call("dns PUT /zones/{id}/recordsets/{id}", needs="member", resource="recordset")
def update(caller: Caller, zone_id: str, id: str, *, records: list[str] | None = None, **columns: Any) -> Found:
    old, _ = caller.store.read(lambda: _changeable(caller, zone_id, id))
    if (columns.pop("name", old.name).lower(), columns.pop("type", old.type).upper()) != (old.name, old.type):
        raise syntax.invalid("The name and the type of a record set cannot be changed")
    parsed = None if records is None else offload_for(caller.context.project_id, syntax.records, old.type, records)

    def closure() -> Found:
        row, zone = _changeable(caller, zone_id, id)
        for key, value in columns.items():
            setattr(row, key, value)
        return contents.put(
            zone, row, syntax.keyed(zip(row.wire, row.records, strict=True)) if parsed is None else parsed
        ), zone

    return caller.store.write(closure)


@service_call("dns DELETE /zones/{id}/recordsets/{id}", needs="member", resource="recordset")
@transactional
def delete(caller: Caller, zone_id: str, id: str) -> Found:
    row, zone = _changeable(caller, zone_id, id)
    contents.remove(zone, row)
    return row, zone


def _visible(caller: Caller, zone_id: str | None, id: str) -> Found:
    row = RecordSetRow.one("id", id)
    zone_id = zone_id or (row.zone_id if row else None)
    zone = zones.visible(caller, zone_id) if zone_id else None
    if row is None or zone is None or row.zone_id != zone.id:
        raise zones.not_found("RecordSet")
    return row, zone


def _changeable(caller: Caller, zone_id: str, id: str) -> Found:
    row, zone = _visible(caller, zone_id, id)
    if not any(map(caller.context.can_see, (row.project_id, zone.project_id))):
        raise Forbidden(f"The {row.type} records of {row.name} belong to another project.")
    if row.source:
        remedy = "the zone, or the option dns_ns_records" if row.source == contents.ZONE else "the port or floating IP"
        raise BadRequest(f"nova0 manages the {row.type} records of {row.name} Change {remedy} instead.")
    return row, zone
