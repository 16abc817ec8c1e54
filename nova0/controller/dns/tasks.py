"""Imports and exports zone files. Both finish within their request, and leave a task with the result."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.dns import contents, quotas, zone_file, zones
from nova0.controller.dns.tables import RecordSetRow, ZoneRow, ZoneTaskRow
from nova0.controller.errors import ApiError
from nova0.objects.fields import one_line
from nova0.system.fair_share import Slots, SlotsBusy
from nova0.system.threads import offload

MAX_TASKS = 100  # A project keeps this many of its latest tasks.
MAX_WARNINGS = 30
_imports = Slots(8)  # Each import keeps its file in memory. One project gets four of these slots.
_parsers, _exports = Slots(2), Slots(2)


@service_call("dns POST /zones/tasks/imports", needs="member", resource="zone_import")
def import_zone(caller: Caller, raw: bytes, name: str = "", **columns: Any) -> ZoneTaskRow:
    """Create a zone with all its records in one transaction. A task with the status ERROR has changed nothing."""

    def closure() -> ZoneTaskRow:
        zone = zones.insert(caller, found.spelling, found.email, ttl=found.ttl, **columns)
        contents.insert(zone, encoded)
        message = " Warning: ".join([f"{zone.spelling} imported", *warnings])
        return _record(caller, "import", zone_id=zone.id, message=message)

    limits = caller.store.read(lambda: quotas.limits_of(caller.project_id))
    try:
        with _imports.take(caller.project_id, timeout_s=0):
            with _parsers.take(caller.project_id):
                found = offload(zone_file.read, raw, name, partial(quotas.check, caller.project_id, limits))
                sets = [one for by_type in found.sets.values() for one in by_type.values()]
                encoded = offload(contents.encode, sets, found.ttl)
                warnings = offload(_most_important, found.warnings)
            return caller.store.write(closure)
    except SlotsBusy:
        raise ApiError(429, "Too many imports are running. Try again.", headers={"Retry-After": "5"}) from None
    except (ValueError, ApiError) as error:
        cause = one_line(str(error))
    return caller.store.write(lambda: _record(caller, "import", status="ERROR", message=cause))


@service_call("dns POST /zones/{id}/tasks/export", needs="member", resource="zone_export")
@transactional
def export_zone(caller: Caller, zone_id: str) -> ZoneTaskRow:
    _exportable(caller, zone_id)
    return _record(caller, "export", zone_id=zone_id)


@service_call("dns GET /zones/tasks/exports/{id}/export", needs="reader", resource="zone_export")
def exported_file(caller: Caller, id: str) -> str:
    """Return the zone of an export as it is now, as Designate does."""

    def closure() -> tuple[ZoneRow, list[RecordSetRow]]:
        zone = _exportable(caller, find(caller, "export", id).zone_id or "")
        return zone, RecordSetRow.where("zone_id = ?", zone.id, names=("name", "spelling", "type", "ttl", "wire"))

    with _exports.take(caller.context.project_id):  # A request that waits has not read its zone into memory yet.
        return offload(zone_file.write, *caller.store.read(closure))


@service_call("dns DELETE /zones/tasks/imports/{id}", needs="member", resource="zone_task")
@transactional
def delete(caller: Caller, kind: str, id: str) -> None:
    find(caller, kind, id).delete_instance()


def find(caller: Caller, kind: str, id: str) -> ZoneTaskRow:
    row = ZoneTaskRow.one("id", id)
    if row is None or row.kind != kind or not caller.context.can_see(row.project_id):
        raise zones.not_found(f"Zone {kind.title()}")
    return row


def _most_important(warnings: set[str]) -> list[str]:
    """Return the warnings about skipped records first, and then those that apply to the whole file."""
    found = sorted(warnings, key=lambda one: (not one.startswith("Skipped"), one.count("."), one))
    if rest := found[MAX_WARNINGS:]:
        found[MAX_WARNINGS:] = [f"There are {len(rest)} more warnings."]
    return found


def _exportable(caller: Caller, zone_id: str) -> ZoneRow:
    zone = zones.owned(caller, zone_id)
    quotas.admit(
        zone.project_id, api_export_size=(0, RecordSetRow.select().where(RecordSetRow.zone_id == zone_id).count())
    )
    return zone


def _record(caller: Caller, kind: str, **columns: Any) -> ZoneTaskRow:
    for old in ZoneTaskRow.where("project_id = ? ORDER BY created_at DESC", caller.project_id)[MAX_TASKS - 1 :]:
        old.delete_instance()
    return ZoneTaskRow.create(project_id=caller.project_id, kind=kind, **columns)
