"""Writes the record sets of a zone, and maintains its SOA and NS records. Call this inside a transaction."""

from __future__ import annotations

from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any

from nova0.config import CONF
from nova0.controller.db.base_table import new_id, now, placeholders
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.dns import quotas, serving, syntax
from nova0.controller.dns.syntax import Records
from nova0.controller.dns.tables import RecordSetRow, TsigKeyRow, ZoneRow, ZoneShareRow
from nova0.controller.errors import ApiError, BadRequest, Conflict, Forbidden

ZONE = "zone"  # This is the source of the SOA and NS record sets.
MAX_ZONE_BYTES, MAX_SET_BYTES = 4 << 20, 60_000
REFRESH_S, RETRY_S, EXPIRE_S, NEGATIVE_TTL_S = 300, 60, 14 * 86400, 60
_ROWS_PER_INSERT = 250
_INSERT = """
    INSERT INTO dns_recordset (id, name, spelling, "type", ttl, records, wire, "count", size,
    zone_id, project_id, serial, source, version, created_at) VALUES
"""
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
    check_set_size(row.type, len(records), sum(map(message_bytes, records)))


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


def message_bytes(wire: str) -> int:
    """Return the size of a record in a DNS message."""
    return len(wire) // 2 + 12


def check_set_size(type: str, count: int, size_bytes: int) -> None:
    if type == "CNAME" and count > 1:
        raise BadRequest("A name can have only one CNAME record.")
    if size_bytes > MAX_SET_BYTES:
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
    _check_zone_size(size + sum(_size(row, new) - row.size for row, new in changes))


def _check_zone_size(size_bytes: int) -> None:
    if size_bytes > MAX_ZONE_BYTES:
        raise ApiError(
            413, f"The names and records of a zone can have at most {MAX_ZONE_BYTES >> 20} MiB.", kind="over_quota"
        )


def write(zone: ZoneRow, row: RecordSetRow, records: Records) -> RecordSetRow:
    """Store a record set that the caller has checked, as a part of the zone's current serial."""
    row.zone_id, row.project_id, row.serial = zone.id, row.project_id or zone.project_id, zone.serial
    row.wire = [key.partition("#")[0] for key in records]
    row.records, row.count, row.size = [*records.values()], len(records), _size(row, records)
    row.version += 1
    if row.version == 1:
        return RecordSetRow.create(**row.__data__)
    row.updated_at = now()
    row.save()
    return row


def encode(sets: list[tuple[RecordSetRow, Records]], zone_ttl: int) -> list[tuple[Any, ...]]:
    """Convert the checked record sets of a new zone for `insert`, before the transaction. Raise ApiError."""
    sizes, as_json = [_size(row, records) for row, records in sets], RecordSetRow.records.db_value
    _check_zone_size(sum(sizes))
    return [
        (new_id(), row.name, row.spelling, row.type, None if row.ttl == zone_ttl else row.ttl,
         as_json([*records.values()]), as_json([*records]), len(records), size)
        for (row, records), size in zip(sets, sizes, strict=True)
    ]  # fmt: skip


def insert(zone: ZoneRow, encoded: list[tuple[Any, ...]]) -> None:
    """Store the result of `encode` in a new zone. This is much faster than `write` for many record sets."""
    common, began = (zone.id, zone.project_id, zone.serial, "", 1), now()
    rows = [(*one, *common, began + number * 1e-6) for number, one in enumerate(encoded)]  # Lists keep this order.
    for start in range(0, len(rows), _ROWS_PER_INSERT):
        some = rows[start : start + _ROWS_PER_INSERT]
        marks = ", ".join([placeholders(len(some[0]))] * len(some))
        RecordSetRow.write(_INSERT + marks, list(chain.from_iterable(some)))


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
        row = find(zone, zone.name, type) or RecordSetRow(
            name=zone.name, spelling=zone.spelling, type=type, source=ZONE
        )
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
