"""Host aggregates: admins' groups of hosts, and what gives hosts their availability zone.

All functions run inside a transaction of the store.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import AggregateRow, HostRow, InstanceRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.hosts import zones
from nova0.controller.numbers import whole

_TOLD = 10  # hosts in an error


def get(aggregate_id: str | int) -> AggregateRow:
    row = AggregateRow.get_or_none(AggregateRow.id == whole(str(aggregate_id)))
    if row is None:
        raise NotFound(f"Aggregate {aggregate_id} could not be found.")
    return row


def create(name: str, zone: str | None) -> AggregateRow:
    _check_zone_name(zone)
    if AggregateRow.get_or_none(AggregateRow.name == name) is not None:
        raise Conflict(f"Aggregate {name} already exists.")
    return AggregateRow.create(name=name, metadata={zones.KEY: zone} if zone else {})


def update(row: AggregateRow, name: str | None, zone: str | None, *, zone_given: bool) -> None:
    if name is not None:
        other = AggregateRow.get_or_none(AggregateRow.name == name)
        if other is not None and other.id != row.id:
            raise Conflict(f"Aggregate {name} already exists.")
        row.name = name
    if zone_given:
        _check_zone_name(zone)
        set_metadata(row, {zones.KEY: zone})
    row.updated_at = now()
    row.save()
    notify(Topic.HOSTS)


def delete(row: AggregateRow) -> None:
    if row.hosts:
        raise BadRequest(f"Cannot remove aggregate {row.id}: Host aggregate is not empty")
    row.delete_instance()


def add_host(row: AggregateRow, host: str) -> None:
    _host(host)
    if host in row.hosts:
        raise Conflict(f"Cannot add host {host} in aggregate {row.id}: the host is already a member")
    _refuse_second_zone(row, [host], row.metadata.get(zones.KEY))
    row.hosts = [*row.hosts, host]
    _next_generation([host])
    _save(row)


def remove_host(row: AggregateRow, host: str) -> None:
    _host(host)
    if host not in row.hosts:
        raise NotFound(f"Cannot remove host {host} from aggregate {row.id}: the host is not a member")
    row.hosts = [known for known in row.hosts if known != host]
    _next_generation([host])
    _save(row)


def set_metadata(row: AggregateRow, metadata: dict[str, Any]) -> None:
    """Merge; a null value takes its key away."""
    if zones.KEY in metadata and metadata[zones.KEY] != row.metadata.get(zones.KEY):
        _check_zone_name(metadata[zones.KEY])
        _refuse_second_zone(row, row.hosts, metadata[zones.KEY])
    if any(key.endswith("_allocation_ratio") for key in metadata):
        _next_generation(row.hosts)
    merged = {**row.metadata, **metadata}
    row.metadata = {key: value for key, value in merged.items() if value is not None}
    _save(row)


def _next_generation(hosts: list[str]) -> None:
    """What Placement shows of them changes."""
    HostRow.update(generation=HostRow.generation + 1).where(HostRow.host.in_(hosts)).execute()


def _host(host: str) -> None:
    if HostRow.get_or_none(HostRow.host == host) is None:
        raise NotFound(f"Compute host {host} could not be found.")


def _check_zone_name(zone: str | None) -> None:
    if zone is not None and (not zone.strip() or ":" in zone):
        raise BadRequest(f"Invalid availability zone name {zone!r}: it may not be empty or contain a colon.")


def _refuse_second_zone(row: AggregateRow, hosts: list[str], zone: str | None) -> None:
    """A host is in one zone at most."""
    if zone is None:
        return
    for other in AggregateRow.select().where(AggregateRow.id != row.id):
        theirs = other.metadata.get(zones.KEY)
        both = sorted(set(hosts) & set(other.hosts))
        if theirs is not None and theirs != zone and both:
            raise Conflict(
                f"Aggregate {row.id}: One or more hosts already in availability zone(s) {theirs} ({', '.join(both)})"
            )


def _save(row: AggregateRow) -> None:
    """Conflict where servers on its hosts would be in another zone than before."""
    before = zones.zones_of_hosts()
    row.updated_at = now()
    row.save()
    after = zones.zones_of_hosts()
    default = zones.default_zone()
    moved = [host for host in before | after if before.get(host, default) != after.get(host, default)]
    if moved:
        there: Any = InstanceRow.select(InstanceRow.host).where(
            InstanceRow.host.in_(moved), InstanceRow.deleted_at.is_null()
        )
        busy = [str(host) for (host,) in there.distinct().order_by(InstanceRow.host).limit(_TOLD).tuples()]
        if busy:
            raise Conflict(
                f"Aggregate {row.id}: One or more hosts contain instances, whose availability zone would change "
                f"({', '.join(busy)}): move or delete them first"
            )
    notify(Topic.HOSTS)
