"""Writes the record sets of a zone, and maintains its SOA and NS records. Call this inside a transaction."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from nova0.config import CONF
from nova0.controller.db.base_table import now, placeholders
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.dns import quotas, serving, syntax
from nova0.controller.dns.syntax import Records
from nova0.controller.dns.tables import RecordSetRow, TsigKeyRow, ZoneRow, ZoneShareRow
from nova0.controller.errors import ApiError, BadRequest, Conflict, Forbidden

ZONE = "zone"  # This is the source of the SOA and NS record sets.
MAX_ZONE_BYTES, MAX_SET_BYTES = 4 << 20, 60_000
REFRESH_S, RETRY_S, EXPIRE_S, NEGATIVE_TTL_S = 300, 60, 14 * 86400, 60
_USAGE = """
    SELECT count(*), coalesce(sum("count"), 0), coalesce(sum(size), 0) FROM dns_recordset
    WHERE zone_id = ? AND source != ?
"""


def name_servers() -> list[str]:
    return [f"{one.lower().removesuffix('.')}." for one in CONF.dns_ns_records or [f"ns.{CONF.dns_suffix}"]]


def zone_of(name: str) -> ZoneRow | None:
    """Return the most specific zone that contains a name."""
    names = syntax.suffixes(name)
    return max(
        ZoneRow.where(f"name IN {placeholders(len(names))}", *names), key=lambda row: len(row.name), default=None
    )


def find(zone: ZoneRow, name: str, type: str) -> RecordSetRow | None:
    return next(iter(RecordSetRow.where("zone_id = ? AND name = ? AND type = ?", zone.id, name, type)), None)


def put(zone: ZoneRow, row: RecordSetRow, records: Records) -> RecordSetRow:
    """Create or update a record set, and publish the zone. If this raises ApiError, nothing was written."""
    check(zone, row, records)
    admit(zone, [(row, records)])
    publish(zone)
    return write(zone, row, records)


def check(zone: ZoneRow, row: RecordSetRow, records: Records) -> None:
    """Raise ApiError unless the zone can have this record set. `admit` checks the quotas."""
    if not row.version:
        syntax.check_owner(zone.name, row.name, row.type)
        neighbors = RecordSetRow.where("zone_id = ? AND name = ?", zone.id, row.name, names=("type", "project_id"))
        check_neighbors(row.name, row.type, [one.type for one in neighbors])
        if row.project_id not in (None, zone.project_id) and any(one.project_id != row.project_id for one in neighbors):
            raise Forbidden(f"{row.name} has records of another project. Choose another name.")
        if (
            (child := zone_of(row.name))
            and child.id != zone.id
            and not (row.name == child.name and row.type in ("NS", "DS"))
        ):
            raise BadRequest(f"{row.name} belongs in the zone {child.name}", "invalid_recordset_location")
    check_records(row.type, records)


def remove(zone: ZoneRow, row: RecordSetRow) -> None:
    row.delete_instance()
    publish(zone)


def remove_zone(zone: ZoneRow) -> None:
    for column in (RecordSetRow.zone_id, ZoneShareRow.zone_id, TsigKeyRow.resource_id, ZoneRow.id):
        column.model.delete().where(column == zone.id).execute()
    serving.changed(zone_list=True)


def check_neighbors(name: str, type: str, existing_types: list[str]) -> None:
    if type in existing_types:
        raise Conflict(f"{name} already has a record set of type {type}. Update that one.", "duplicate_recordset")
    if existing_types and "CNAME" in (type, *existing_types):
        raise BadRequest(f"{name} cannot have both a CNAME and other records.", "invalid_recordset_location")


def check_records(type: str, records: Records) -> None:
    if type == "CNAME" and len(records) > 1:
        raise BadRequest("A name can have only one CNAME record.")
    if sum(len(one) // 2 + 12 for one in records) > MAX_SET_BYTES:
        raise syntax.invalid(f"A record set must fit in a DNS message of {MAX_SET_BYTES} bytes")


def admit(zone: ZoneRow, changes: list[tuple[RecordSetRow, Records]]) -> None:
    """Raise ApiError unless the new contents of these record sets fit the limits of the zone's project."""
    sets, count, size = map(int, DATABASE.rows(_USAGE, (zone.id, ZONE))[0])
    quotas.admit(
        zone.project_id,
        recordset_records=(0, max((len(new) for row, new in changes if len(new) > row.count), default=0)),
        zone_recordsets=(sets, sum(not row.version for row, _ in changes)),
        zone_records=(count, sum(len(new) - row.count for row, new in changes)),
    )
    if size + sum(_size(row, new) - row.size for row, new in changes) > MAX_ZONE_BYTES:
        raise ApiError(
            413, f"The names and records of a zone can have at most {MAX_ZONE_BYTES >> 20} MiB.", kind="over_quota"
        )


def write(zone: ZoneRow, row: RecordSetRow, records: Records) -> RecordSetRow:
    """Store a record set that the caller has checked, as a part of the zone's current serial."""
    row.zone_id, row.project_id, row.serial = zone.id, row.project_id or zone.project_id, zone.serial
    row.records, row.wire, row.count, row.size = [*records.values()], [*records], len(records), _size(row, records)
    row.version += 1
    if row.version == 1:
        return RecordSetRow.create(**row.__data__)
    row.updated_at = now()
    row.save()
    return row


def publish(zone: ZoneRow) -> None:
    """Save a zone with the next serial, and notify the name servers."""
    if zone.serial:
        zone.version, zone.updated_at = zone.version + 1, now()
    zone.serial = max(zone.serial + 1, int(now()))
    zone.fault = ""
    zone.save()
    servers, timers = name_servers(), f"{REFRESH_S} {RETRY_S} {EXPIRE_S} {NEGATIVE_TTL_S}"
    for type, texts in (
        ("SOA", [f"{servers[0]} {syntax.mailbox(zone.email)} {zone.serial % 2**32} {timers}"]),
        ("NS", servers),
    ):
        row = find(zone, zone.name, type) or RecordSetRow(name=zone.name, spelling=zone.spelling, type=type, source=ZONE)
        if row.records != texts:
            write(zone, row, syntax.records(type, texts))
    serving.changed()


def follow_options(store: Store, state_dir: Path) -> None:
    """Update the zones after a change of dns_ns_records. Unlike the other functions, this opens transactions."""

    def update(id: str) -> None:
        if zone := ZoneRow.one("id", id):
            publish(zone)

    for row in store.read(lambda: RecordSetRow.where("source = ? AND type = 'NS'", ZONE)):
        if set(row.records) != set(name_servers()):
            store.write(partial(update, row.zone_id))


def _size(row: RecordSetRow, records: Records) -> int:
    return sum(len(row.name) + max(len(text), len(wire) // 2) for wire, text in records.items())
