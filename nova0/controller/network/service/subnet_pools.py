"""Manages subnet pools, the address ranges from which subnets are allocated."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import SubnetPoolRow
from nova0.controller.network import addresses, quotas, resources, subnet_pools
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional

MAX_PREFIXES = 64


class SubnetPoolChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None
    prefixes: list[str] | None = None
    min_prefixlen: int | None = None
    default_prefixlen: int | None = None
    max_prefixlen: int | None = None
    default_quota: int | UnsetType | None = UNSET
    is_default: bool | None = None


class SubnetPoolSpec(SubnetPoolChanges, kw_only=True):
    prefixes: list[str]
    project_id: str | None = None
    tenant_id: str | None = None
    shared: bool | None = None


@service_call("network GET /subnetpools", needs="reader", resource="subnet_pool")
def visible(caller: Caller) -> Any:
    return access.visible(caller, SubnetPoolRow, SubnetPoolRow.shared)


@service_call("network GET /subnetpools/{id}", needs="reader", resource="subnet_pool")
def get(caller: Caller, id: str) -> SubnetPoolRow:
    return caller.store.read(lambda: find(caller, id))


def find(caller: Caller, id: str) -> SubnetPoolRow:
    return access.find(caller, SubnetPoolRow, id, resources.SUBNET_POOL.title, SubnetPoolRow.shared)


def default(caller: Caller, ip_version: int = 4) -> SubnetPoolRow | None:
    """Return the default pool if the caller may use it. Call it inside a transaction."""
    usable = access.visible(caller, SubnetPoolRow, SubnetPoolRow.shared)
    return usable.where(SubnetPoolRow.is_default, SubnetPoolRow.ip_version == ip_version).first()


@service_call("network POST /subnetpools", needs="member", resource="subnet_pool")
def create(caller: Caller, *specs: SubnetPoolSpec) -> list[SubnetPoolRow]:
    def insert(spec: SubnetPoolSpec) -> SubnetPoolRow:
        version, least, most = (6, 64, 128) if ":" in spec.prefixes[0] else (4, 8, 32)
        project_id = access.owner(caller, spec.project_id, spec.tenant_id)
        row = SubnetPoolRow(project_id=project_id, ip_version=version, min_prefixlen=least, max_prefixlen=most)
        quotas.check(resources.SUBNET_POOL, row.project_id)
        row.default_prefixlen = or_default(spec.min_prefixlen, least)
        _apply(caller, row, spec)
        row.save(force_insert=True)
        return row

    return caller.store.write(lambda: [insert(spec) for spec in specs])


@service_call("network PUT /subnetpools/{id}", needs="member", resource="subnet_pool")
def update(
    caller: Caller, id: str, spec: SubnetPoolChanges, *, precondition: Precondition = unconditional
) -> SubnetPoolRow:
    def change(row: SubnetPoolRow) -> None:
        before = subnet_pools.merged(row.prefixes)
        _apply(caller, row, spec)
        if not all(subnet_pools.covers(subnet_pools.merged(row.prefixes), one) for one in before):
            message = "prefixes must include all existing prefixes. Use remove_prefixes to remove one."
            raise errors.BadRequest(message, "IllegalSubnetPoolPrefixUpdate")

    return _modify(caller, id, precondition, change)


@service_call("network PUT /subnetpools/{id}/add_prefixes", needs="member", resource="subnet_pool")
def add_prefixes(
    caller: Caller, id: str, prefixes: list[str], *, precondition: Precondition = unconditional
) -> SubnetPoolRow:
    return _modify(
        caller, id, precondition, lambda row: _apply(caller, row, SubnetPoolChanges(prefixes=row.prefixes + prefixes))
    )


@service_call("network PUT /subnetpools/{id}/remove_prefixes", needs="member", resource="subnet_pool")
def remove_prefixes(
    caller: Caller, id: str, prefixes: list[str], *, precondition: Precondition = unconditional
) -> SubnetPoolRow:
    def change(row: SubnetPoolRow) -> None:
        left, used = subnet_pools.merged(row.prefixes), subnet_pools.taken(row)
        for removed in subnet_pools.merged(_checked(row, prefixes)):
            if any(removed.overlaps(cidr) for cidr, _ in used):
                message = f"prefixes: {removed} is in use by a subnet: delete the subnet first."
                raise errors.Conflict(message, "IllegalSubnetPoolPrefixUpdate")
            left = [rest for one in left for rest in _without(one, removed)]
        _apply(caller, row, SubnetPoolChanges(prefixes=list(map(str, left))))

    return _modify(caller, id, precondition, change)


@service_call("network DELETE /subnetpools/{id}", needs="member", resource="subnet_pool")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> None:
        row = access.owned(caller, find(caller, id), resources.SUBNET_POOL.title)
        precondition(row)
        if subnet_pools.taken(row):
            message = f"Unable to delete subnet pool {id}: it has subnets; delete those first."
            raise errors.BadRequest(message, "SubnetPoolDeleteError")
        row.delete_instance()

    caller.store.write(transaction)


def _modify(
    caller: Caller, id: str, precondition: Precondition, change: Callable[[SubnetPoolRow], None]
) -> SubnetPoolRow:
    def transaction() -> SubnetPoolRow:
        row: SubnetPoolRow = access.owned(caller, find(caller, id), resources.SUBNET_POOL.title)
        precondition(row)
        change(row)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return row

    return caller.store.write(transaction)


def _apply(caller: Caller, row: SubnetPoolRow, spec: SubnetPoolChanges) -> None:
    for name in ("shared", "is_default"):
        if spec.given().get(name, getattr(row, name)) != getattr(row, name) and not caller.context.is_admin:
            raise errors.Forbidden(f"{name}: only an admin may set it.", "PolicyNotAuthorized")
    others = "is_default AND ip_version = ? AND id != ?"
    if spec.is_default and (other := SubnetPoolRow.where(others, row.ip_version, row.id)):
        raise errors.BadRequest(f"is_default: subnet pool {other[0].id} is the default already.", "InvalidInput")
    spec.copy_to(row, "name", "description", "default_quota", "shared", "is_default")
    spec.copy_to(row, "min_prefixlen", "default_prefixlen", "max_prefixlen")
    if not row.min_prefixlen <= row.default_prefixlen <= row.max_prefixlen:
        message = "Prefix lengths must satisfy min_prefixlen <= default_prefixlen <= max_prefixlen."
        raise errors.BadRequest(message, "IllegalSubnetPoolPrefixBounds")
    if row.ip_version == 4 and row.max_prefixlen > 32:
        raise errors.BadRequest("max_prefixlen must be at most 32 for IPv4.", "IllegalSubnetPoolPrefixBounds")
    if spec.prefixes is not None:
        row.prefixes = [str(one) for one in subnet_pools.merged(_checked(row, spec.prefixes))]
        if len(row.prefixes) > MAX_PREFIXES:
            raise errors.BadRequest(
                f"prefixes: a subnet pool can have at most {MAX_PREFIXES} prefixes.", "InvalidInput"
            )


def _checked(row: SubnetPoolRow, prefixes: list[str]) -> list[str]:
    if any((":" in text) != (row.ip_version == 6) for text in prefixes):
        raise errors.BadRequest(
            "prefixes: Cannot mix IPv4 and IPv6 prefixes in a subnet pool.", "PrefixVersionMismatch"
        )
    return [str(addresses.range_for_guests("prefixes", text)) for text in prefixes]


def _without(prefix: Any, removed: Any) -> list[addresses.Range]:
    """Subtract one range from another of the same IP version."""
    if not prefix.overlaps(removed):
        return [prefix]
    return list(prefix.address_exclude(removed)) if removed.subnet_of(prefix) else []
