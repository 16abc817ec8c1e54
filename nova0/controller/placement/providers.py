"""Resource providers: every compute host, and those that an admin made. Functions without a `store` run inside a
transaction."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, cast

from peewee import fn

from nova0.config import CONF
from nova0.controller.db.compute_tables import AggregateRow, HostRow
from nova0.controller.db.placement_tables import AllocationRow, ProviderRow
from nova0.controller.db.store import Store, Topic, notify
from nova0.controller.errors import Conflict, NotFound
from nova0.controller.hosts import aggregates, host_records
from nova0.controller.scheduler import options  # noqa: F401  (declares the ratios)
from nova0.controller.scheduler.hosts import capacity
from nova0.controller.scheduler.hosts.aggregate_values import metadata_of
from nova0.controller.scheduler.hosts.host_view import STANDARD
from nova0.controller.scheduler.hosts.inventory import Inventory, Written, amended, differences

PAGE = 100  # providers read at once: others wait for the store meanwhile
MOST_PROVIDERS = 10_000  # that are no host
MOST_CLASSES = 128  # written of one provider
MOST_AGGREGATES_CHANGED = 16  # host aggregates that one request joins or leaves
CONCURRENT = "placement.concurrent_update"


@dataclass(kw_only=True)
class Provider:
    """As of one snapshot. `own_...` is what it has without an admin's word: a host's report, its host aggregates."""

    uuid: str
    name: str
    generation: int
    is_host: bool
    written: Written
    used: Counter[str]
    own_inventories: dict[str, Inventory] = field(default_factory=dict)
    own_traits: frozenset[str] = frozenset()
    own_aggregates: frozenset[str] = frozenset()

    @cached_property
    def inventories(self) -> dict[str, Inventory]:
        return {name: one for name, one in amended(self.own_inventories, self.written).items() if one.total}

    @cached_property
    def traits(self) -> frozenset[str]:
        return self.own_traits.union(self.written.get("traits", ()))

    @cached_property
    def aggregates(self) -> frozenset[str]:
        return self.own_aggregates.union(self.written.get("aggregates", ()))

    @property
    def table(self) -> type[HostRow | ProviderRow]:
        return HostRow if self.is_host else ProviderRow

    def has_room(self, name: str, amount: int) -> bool:
        """For one more consumer that wants so much of that class."""
        inventory = self.inventories.get(name)
        return inventory is not None and inventory.allows(amount) and self.used[name] + amount <= inventory.whole


def found(uuids: Collection[str]) -> dict[str, Provider]:
    """Those of them that there are."""
    hosts = list(HostRow.select().where(HostRow.uuid.in_(list(uuids))))
    others = list(ProviderRow.select().where(ProviderRow.uuid.in_(list(uuids))))
    return {one.uuid: one for one in (*of_hosts(hosts), *_of_others(others))}


def get(uuid: str, generation: int | None = None) -> Provider:
    """Raises NotFound; Conflict where it is not at the generation that the client saw."""
    provider = found([uuid.lower()]).get(uuid.lower())
    if provider is None:
        raise NotFound(f"No resource provider with uuid {uuid} found.", resource="resource_provider")
    hold_to(provider, generation)
    return provider


def hold_to(provider: Provider, generation: int | None) -> None:
    if generation not in (None, provider.generation):
        raise Conflict(
            f"resource provider generation conflict: {provider.uuid} is at {provider.generation}, not {generation}. "
            "Read it again.",
            CONCURRENT,
        )


def every(store: Store, *, uuid: str | None = None, name: str | None = None) -> Iterator[Provider]:
    """Hosts first. Page by page, each from a snapshot of its own."""

    def page(kind: tuple[Any, ...], after: int) -> tuple[list[Provider], int]:
        table, named, made = kind
        asked = [column == value for column, value in ((table.uuid, uuid), (named, name)) if value is not None]
        rows = list(table.select().where(table.id > after, *asked).order_by(table.id).limit(PAGE))
        return made(rows), rows[-1].id if len(rows) == PAGE else 0

    for kind in ((HostRow, HostRow.host, of_hosts), (ProviderRow, ProviderRow.name, _of_others)):
        after = -1
        while after:
            some, after = store.read(partial(page, kind, after))
            yield from some


def create(uuid: str, name: str) -> Provider:
    _refuse_name(name)
    if found([uuid]):
        raise Conflict(f"Conflicting resource provider uuid: {uuid} already exists.", "placement.duplicate_name")
    if ProviderRow.select().count() >= MOST_PROVIDERS:
        raise Conflict(f"The limit of {MOST_PROVIDERS} resource providers, excluding compute hosts, has been reached.")
    ProviderRow.create(uuid=uuid, name=name)
    return get(uuid)


def rename(provider: Provider, name: str) -> Provider:
    if name != provider.name:
        if provider.is_host:
            raise Conflict(
                f"Resource provider {provider.uuid} is the compute host {provider.name} and cannot be renamed."
            )
        _refuse_name(name)
        ProviderRow.change({"uuid": provider.uuid}, name=name)
    return get(provider.uuid)


def delete(provider: Provider) -> None:
    unable = f"Unable to delete resource provider {provider.uuid}"
    if +provider.used:
        raise Conflict(f"{unable}: it has allocations.", "placement.resource_provider.inuse")
    if provider.is_host:
        raise Conflict(f"{unable}: it is the compute host {provider.name}. Delete its compute service instead.")
    ProviderRow.delete().where(ProviderRow.uuid == provider.uuid).execute()


def set_inventories(provider: Provider, wanted: dict[str, Inventory]) -> Provider:
    """A class that is left out is gone, or as its host reports it. Raises Conflict where one that is used would go."""
    written = differences(provider.own_inventories, wanted)
    if len(written) > MOST_CLASSES:
        raise Conflict(f"Resource provider {provider.uuid} can have at most {MOST_CLASSES} inventories.")
    after = _write(provider, inventories=written)
    if lost := [name for name in provider.inventories if provider.used[name] and name not in after.inventories]:
        raise Conflict(
            f"Inventory for '{', '.join(lost)}' on resource provider '{provider.uuid}' in use.",
            "placement.inventory.inuse",
        )
    return after


def set_ratios(provider: Provider, ratios: dict[str, float | None]) -> Provider:
    """Override the ratios of some resource classes, and keep their other fields. None removes an override."""
    written = {name: dict(fields) for name, fields in provider.written.get("inventories", {}).items()}
    for name, ratio in ratios.items():
        if ratio is None:
            written.get(name, {}).pop("allocation_ratio", None)
        else:
            written.setdefault(name, {})["allocation_ratio"] = float(ratio)
    return _write(provider, inventories={name: fields for name, fields in written.items() if fields})


def set_traits(provider: Provider, wanted: Collection[str]) -> Provider:
    """Those that a host reports stay."""
    written = sorted(set(wanted) - provider.own_traits)
    return provider if written == provider.written.get("traits", []) else _write(provider, traits=written)


def set_aggregates(provider: Provider, wanted: dict[str, str], *, counts: bool) -> Provider:
    """`wanted`: each uuid, and how it was written. A host joins and leaves the host aggregates among them, by their
    rules. `counts`: as a generation."""
    ours = {row.uuid: row for row in AggregateRow.select()} if provider.is_host else {}
    leaves, joins = provider.own_aggregates.difference(wanted), (ours.keys() & wanted.keys()) - provider.own_aggregates
    if len(leaves) + len(joins) > MOST_AGGREGATES_CHANGED:
        raise Conflict(
            f"aggregates: a host can join or leave at most {MOST_AGGREGATES_CHANGED} host aggregates per request."
        )
    for uuid in sorted(leaves):
        aggregates.remove_host(ours[uuid], provider.name)
    for uuid in sorted(joins):
        aggregates.add_host(ours[uuid], provider.name)
    others = [uuid for uuid in wanted if uuid not in ours]
    spelled = {uuid: wanted[uuid] for uuid in others if wanted[uuid] != uuid}
    return _write(provider, counts=counts or bool(leaves or joins), aggregates=others, aggregates_spelled=spelled)


def set_used(provider: Provider, *, counts: bool) -> None:
    """Allocations have changed, and `provider.used` with them. `counts`: as a generation."""
    columns: dict[str, Any] = {}
    if provider.is_host:
        columns = {f"{column}_used": provider.used[name] for name, column in STANDARD.items()}
        columns["resources_used"] = {name: used for name, used in (+provider.used).items() if name not in STANDARD}
    _change(provider, counts, **columns)


def _write(provider: Provider, *, counts: bool = True, **parts: Any) -> Provider:
    written = {name: part for name, part in {**provider.written, **parts}.items() if part}
    _change(provider, counts, written=written or None)
    return get(provider.uuid)


def _change(provider: Provider, counts: bool, **columns: Any) -> None:
    provider.table.change({"uuid": provider.uuid}, generation=provider.generation + counts, **columns)
    if provider.is_host:
        notify(Topic.HOSTS, provider.name)


def _refuse_name(name: str) -> None:
    if HostRow.one("host", name) or ProviderRow.one("name", name):
        raise Conflict(f"Conflicting resource provider name: {name} already exists.", "placement.duplicate_name")


def of_hosts(rows: list[HostRow]) -> list[Provider]:
    groups = [(one, set(one.hosts)) for one in AggregateRow.select()] if rows else []
    return [_of_host(row, [one for one, hosts in groups if row.host in hosts]) for row in rows]


def _of_host(row: HostRow, its_aggregates: list[AggregateRow]) -> Provider:
    """One whose report cannot be read has nothing to give, as for the scheduler."""
    state = host_records.state_of(row)
    traits = [*(state.traits if state else ()), *([capacity.DISABLED] if row.disabled or row.forced_down else ())]
    return Provider(
        uuid=row.uuid,
        name=row.host,
        generation=row.generation,
        is_host=True,
        written=cast(Written, row.written or {}),
        used=Counter(row.resources_used | {name: getattr(row, f"{column}_used") for name, column in STANDARD.items()}),
        own_inventories=capacity.reported(row, state, metadata_of(its_aggregates), CONF.scheduler) if state else {},
        own_traits=frozenset(traits),
        own_aggregates=frozenset(one.uuid for one in its_aggregates),
    )


def _of_others(rows: list[ProviderRow]) -> list[Provider]:
    made = {
        row.uuid: Provider(
            uuid=row.uuid,
            name=row.name,
            generation=row.generation,
            is_host=False,
            written=cast(Written, row.written or {}),
            used=Counter(),
        )
        for row in rows
    }
    key = (AllocationRow.provider, AllocationRow.resource_class)
    sums: Any = AllocationRow.select(*key, fn.SUM(AllocationRow.used)).where(AllocationRow.provider.in_(list(made)))
    for uuid, name, used in sums.group_by(*key).tuples() if made else ():
        made[uuid].used[name] = int(used)
    return list(made.values())
