"""Manages host aggregates."""

from __future__ import annotations

from msgspec import UNSET, UnsetType

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.compute_tables import AggregateRow
from nova0.controller.hosts import aggregates


@service_call("compute GET /os-aggregates", needs="admin", resource="aggregate")
def list_all(caller: Caller) -> list[AggregateRow]:
    return caller.store.read(lambda: list(AggregateRow.select().order_by(AggregateRow.id)))


@service_call("compute GET /os-aggregates/{id}", needs="admin", resource="aggregate")
def get(caller: Caller, aggregate_id: str) -> AggregateRow:
    return caller.store.read(lambda: aggregates.get(aggregate_id))


@service_call("compute POST /os-aggregates", needs="admin", resource="aggregate")
@transactional
def create(caller: Caller, name: str, zone: str | None = None) -> AggregateRow:
    return aggregates.create(name, zone)


@service_call("compute PUT /os-aggregates/{id}", needs="admin", resource="aggregate")
@transactional
def update(
    caller: Caller, aggregate_id: str, *, name: str | None = None, zone: str | UnsetType | None = UNSET
) -> AggregateRow:
    row = aggregates.get(aggregate_id)
    aggregates.update(row, name, None if zone is UNSET else zone, zone_given=zone is not UNSET)
    return row


@service_call("compute DELETE /os-aggregates/{id}", needs="admin", resource="aggregate")
@transactional
def delete(caller: Caller, aggregate_id: str) -> None:
    aggregates.delete(aggregates.get(aggregate_id))


@service_call("compute POST /os-aggregates/{id}/action add_host", needs="admin", resource="aggregate")
@transactional
def add_host(caller: Caller, aggregate_id: str, host: str) -> AggregateRow:
    row = aggregates.get(aggregate_id)
    aggregates.add_host(row, host)
    return row


@service_call("compute POST /os-aggregates/{id}/action remove_host", needs="admin", resource="aggregate")
@transactional
def remove_host(caller: Caller, aggregate_id: str, host: str) -> AggregateRow:
    row = aggregates.get(aggregate_id)
    aggregates.remove_host(row, host)
    return row


@service_call("compute POST /os-aggregates/{id}/action set_metadata", needs="admin", resource="aggregate")
@transactional
def set_metadata(caller: Caller, aggregate_id: str, metadata: dict[str, str | None]) -> AggregateRow:
    row = aggregates.get(aggregate_id)
    aggregates.set_metadata(row, metadata)
    return row
