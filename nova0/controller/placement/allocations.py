"""Who holds what. A server's allocations are its claims, and those for a move its migration's: both are only read
here. Other consumers have rows of their own. All functions run inside a transaction."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from peewee import fn

from nova0.controller.db.compute_tables import ClaimRow, HostRow, InstanceRow, MigrationRow
from nova0.controller.db.placement_tables import AllocationRow, ConsumerRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.placement import providers
from nova0.controller.placement.providers import Provider
from nova0.controller.scheduler.hosts.host_view import MOVE, STANDARD, Taken
from nova0.controller.scheduler.hosts.inventory import Inventory

NOBODY = "00000000-0000-0000-0000-000000000000"  # project and user of a consumer that was written without them
UNKNOWN = "unknown"  # and its type
MOST_OF_PROVIDER = 4096  # rows of allocations
MOST_PROVIDERS = 16  # of one consumer
MOST_AT_ONCE = 256  # rows that one request writes, and rows that it replaces
Amounts = dict[str, dict[str, int]]  # provider -> resource class -> how much


@dataclass(kw_only=True)
class Consumer:
    """In a write None leaves a value as it is, and `generation` is the one that was seen: None for a new consumer."""

    uuid: str
    project_id: str | None = None
    user_id: str | None = None
    type: str | None = None
    generation: int | None = None
    holds: Amounts = field(default_factory=dict)


def of_consumer(uuid: str) -> Consumer | None:
    """None where it holds nothing."""
    if row := ConsumerRow.one("uuid", uuid):
        found = Consumer(**row.__data__)
        for one in AllocationRow.where("consumer = ?", uuid):
            found.holds.setdefault(one.provider, {})[one.resource_class] = one.used
        return found
    migration = MigrationRow.one("uuid", uuid)
    return _claimed(ClaimRow.instance_uuid == (migration.instance_uuid if migration else uuid)).get(uuid)


def of_provider(provider: Provider) -> list[Consumer]:
    """Each with what it holds there, and its generation."""
    found = _claimed(ClaimRow.host == provider.name) if provider.is_host else {}
    held = (AllocationRow.consumer, ConsumerRow.generation, AllocationRow.resource_class, AllocationRow.used)
    rows: Any = AllocationRow.select(*held).join(ConsumerRow, on=ConsumerRow.uuid == AllocationRow.consumer)
    for uuid, generation, name, used in rows.where(AllocationRow.provider == provider.uuid).tuples():
        consumer = found.setdefault(uuid, Consumer(uuid=uuid, generation=generation))
        consumer.holds.setdefault(provider.uuid, {})[name] = used
    return list(found.values())


def usages(project_id: str, user_id: str | None) -> dict[str, Counter[str]]:
    """Consumer type -> resource class -> how much, and how many consumers under "consumer_count"."""

    def whose(table: Any) -> list[Any]:
        return [table.project_id == project_id, *([table.user_id == user_id] if user_id else [])]

    def claims(*columns: Any) -> Any:
        """Select the project's claims. A join would start from all of its servers, including the deleted ones."""
        server = InstanceRow.select(InstanceRow.id).where(
            InstanceRow.uuid == ClaimRow.instance_uuid, *whose(InstanceRow)
        )
        return ClaimRow.select(ClaimRow.purpose, *columns).where(fn.EXISTS(server))

    found: dict[str, Counter[str]] = {}
    sums = [fn.SUM(getattr(ClaimRow, column)) for column in STANDARD.values()]
    counted = claims(fn.COUNT(ClaimRow.instance_uuid.distinct()), *sums).group_by(ClaimRow.purpose)
    for purpose, *numbers in counted.tuples():
        found[_type(purpose)] = Counter(dict(zip(("consumer_count", *STANDARD), map(int, numbers), strict=True)))
    for purpose, resources in claims(ClaimRow.resources).where(ClaimRow.resources != {}).tuples():
        found[_type(purpose)].update(resources)
    consumers: Any = ConsumerRow.select(ConsumerRow.type, fn.COUNT(ConsumerRow.uuid)).where(*whose(ConsumerRow))
    for kind, count in consumers.group_by(ConsumerRow.type).tuples():
        found.setdefault(kind, Counter())["consumer_count"] += count
    key = (ConsumerRow.type, AllocationRow.resource_class)
    held: Any = AllocationRow.select(*key, fn.SUM(AllocationRow.used))
    held = held.join(ConsumerRow, on=ConsumerRow.uuid == AllocationRow.consumer).where(*whose(ConsumerRow))
    for kind, name, used in held.group_by(*key).tuples():
        found[kind][name] += int(used)
    return {kind: +used for kind, used in found.items()}


def replace(wanted: list[Consumer], *, generations: bool) -> None:
    """Give each what it `holds` in place of what it held, all or none. `generations`: they are compared.
    Raises BadRequest, Conflict."""
    before = [_writable(one.uuid) for one in wanted]
    for new, old in zip(wanted, before, strict=True):
        if generations and new.generation != old.generation:
            expected, got = ("null" if one.generation is None else one.generation for one in (old, new))
            raise Conflict(
                f"consumer generation conflict - expected {expected} but got {got}, for {new.uuid}.",
                providers.CONCURRENT,
            )
    if max(sum(len(held) for one in side for held in one.holds.values()) for side in (wanted, before)) > MOST_AT_ONCE:
        raise BadRequest(f"allocations: one request can write or replace at most {MOST_AT_ONCE} amounts.")
    named = {uuid for new, old in zip(wanted, before, strict=True) for uuid in new.holds or old.holds}
    _move(before, wanted, named)


def delete(uuid: str) -> None:
    old = _writable(uuid)
    if not old.holds:
        raise NotFound(f"No allocations for consumer '{uuid}'.")
    _move([old], [Consumer(uuid=uuid)], set())


def reshape(inventories: dict[str, tuple[int, dict[str, Inventory]]], wanted: list[Consumer]) -> None:
    """Inventories (provider -> the generation seen, what it is to have) and allocations in one step."""
    known = providers.found(inventories)
    for uuid, (generation, new) in inventories.items():
        if uuid not in known:
            raise BadRequest(f"inventories: no resource provider {uuid}.", "placement.resource_provider.not_found")
        providers.hold_to(known[uuid], generation)
        if new:
            providers.set_inventories(known[uuid], known[uuid].inventories | new)
    replace(wanted, generations=True)
    for uuid, provider in providers.found(inventories).items():
        providers.set_inventories(provider, inventories[uuid][1])


def forget_host(host: str) -> None:
    """It is about to be none any more: what was held there is void."""
    there = AllocationRow.provider.in_(HostRow.select(HostRow.uuid).where(HostRow.host == host))
    if AllocationRow.delete().where(there).execute():
        ConsumerRow.delete().where(ConsumerRow.uuid.not_in(AllocationRow.select(AllocationRow.consumer))).execute()


def _writable(uuid: str) -> Consumer:
    if InstanceRow.one("uuid", uuid) or MigrationRow.one("uuid", uuid):
        raise Conflict(
            f"Consumer {uuid} is a server or a migration, so nova0 manages its allocations. Resize, migrate or delete "
            "the server instead."
        )
    found = of_consumer(uuid) if ConsumerRow.one("uuid", uuid) else None
    return found or Consumer(uuid=uuid, project_id=NOBODY, user_id=NOBODY, type=UNKNOWN)


def _move(before: list[Consumer], after: list[Consumer], counting: set[str]) -> None:
    """`counting`: the providers that get their next generation."""
    uuids = {uuid for one in (*before, *after) for uuid in one.holds}
    if len(uuids) > 2 * MOST_PROVIDERS:
        raise BadRequest(f"allocations: one request can affect at most {2 * MOST_PROVIDERS} resource providers.")
    touched = providers.found(uuids)
    was = {uuid: provider.used.copy() for uuid, provider in touched.items()}
    for old in before:
        for uuid, amounts in old.holds.items():
            touched[uuid].used.subtract(amounts)
    for new in after:
        for uuid, amounts in new.holds.items():
            if uuid not in touched:
                raise BadRequest(f"Allocation for resource provider '{uuid}' that does not exist.")
            for name, amount in amounts.items():
                _take(touched[uuid], name, amount, was[uuid][name])
    for old, new in zip(before, after, strict=True):
        _keep(old, new)
    for uuid, provider in touched.items():
        if AllocationRow.select().where(AllocationRow.provider == uuid).count() > MOST_OF_PROVIDER:
            raise Conflict(f"Resource provider {uuid} can have at most {MOST_OF_PROVIDER} allocations.")
        providers.set_used(provider, counts=uuid in counting)


def _take(provider: Provider, name: str, amount: int, was_used: int) -> None:
    """On a provider that is overfull, what does not make it fuller is let through."""
    inventory = provider.inventories.get(name)
    unable = f"Unable to allocate inventory: {amount} {name} on resource provider {provider.uuid}"
    if inventory is None:
        raise Conflict(f"{unable}, which has no inventory of that class.")
    if not inventory.allows(amount):
        raise Conflict(f"{unable}, which allows {inventory.units}.")
    if provider.used[name] + amount > max(inventory.whole, was_used):
        raise Conflict(f"{unable} would exceed the capacity: {provider.used[name]} of {inventory.whole} are used.")
    provider.used[name] += amount


def _keep(old: Consumer, new: Consumer) -> None:
    if old.holds:
        AllocationRow.delete().where(AllocationRow.consumer == old.uuid).execute()
        ConsumerRow.delete().where(ConsumerRow.uuid == old.uuid).execute()
    if new.holds:
        kept = {name: getattr(new, name) or getattr(old, name) for name in ("project_id", "user_id", "type")}
        ConsumerRow.create(uuid=new.uuid, generation=(old.generation or 0) + 1, **kept)
    for uuid, amounts in new.holds.items():
        for name, amount in amounts.items():
            AllocationRow.create(consumer=new.uuid, provider=uuid, resource_class=name, used=amount)


def _claimed(which: Any) -> dict[str, Consumer]:
    """The consumers of these claims."""
    whose = (ClaimRow.instance_uuid, ClaimRow.purpose, InstanceRow.project_id, InstanceRow.user_id, HostRow.uuid)
    rows: Any = ClaimRow.select(*whose, ClaimRow.vcpus, ClaimRow.memory_mb, ClaimRow.disk_gb, ClaimRow.resources)
    rows = rows.join(InstanceRow, on=InstanceRow.uuid == ClaimRow.instance_uuid)
    rows = rows.join(HostRow, on=HostRow.host == ClaimRow.host).where(which)
    found: dict[str, Consumer] = {}
    for server, purpose, project_id, user_id, provider, vcpus, memory_mb, disk_gb, resources in rows.tuples():
        last = MigrationRow.where("instance_uuid = ? ORDER BY id DESC LIMIT 1", server) if purpose == MOVE else []
        uuid = last[0].uuid if last else server
        new = Consumer(uuid=uuid, project_id=project_id, user_id=user_id, type=_type(purpose), generation=1)
        holds = found.setdefault(uuid, new).holds
        taken = Taken(vcpus=vcpus, memory_mb=memory_mb, disk_gb=disk_gb, resources=resources or {})
        holds[provider] = dict(Counter(taken.amounts) + Counter(holds.get(provider, {})))
    return found


def _type(purpose: str) -> str:
    return "MIGRATION" if purpose == MOVE else "INSTANCE"
