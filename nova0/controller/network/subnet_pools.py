"""Cutting subnets from a pool, so that no two of it overlap. Inside a store closure."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Network, collapse_addresses

from nova0.controller import errors
from nova0.controller.db.network_tables import SubnetPoolRow, SubnetRow


def merged(prefixes: Iterable[str]) -> list[IPv4Network]:
    """The same addresses in as few as can be, sorted."""
    return list(collapse_addresses(map(IPv4Network, prefixes)))


def covers(prefixes: list[IPv4Network], cidr: IPv4Network) -> bool:
    """`prefixes`: merged."""
    return any(cidr.subnet_of(one) for one in prefixes)


def taken(pool: SubnetPoolRow) -> list[tuple[IPv4Network, str]]:
    """Its subnets with their projects, sorted."""
    rows = SubnetRow.select(SubnetRow.cidr, SubnetRow.project_id).where(SubnetRow.subnetpool_id == pool.id)
    return sorted((IPv4Network(row.cidr), row.project_id) for row in rows)


def allocate(pool: SubnetPoolRow, project_id: str, wanted: IPv4Network | int) -> IPv4Network:
    """That range, or the lowest that is free of that prefix length; the caller makes the subnet. ApiError 400, 409."""
    length = wanted if isinstance(wanted, int) else wanted.prefixlen
    if not pool.min_prefixlen <= length <= pool.max_prefixlen:
        raise errors.BadRequest(
            f"prefixlen: subnet pool {pool.id} gives /{pool.min_prefixlen} to /{pool.max_prefixlen}, not /{length}.",
            "MinPrefixSubnetAllocationError" if length < pool.min_prefixlen else "MaxPrefixSubnetAllocationError",
        )
    subnets, size = taken(pool), 1 << (32 - length)
    has = sum(cidr.num_addresses for cidr, whose in subnets if whose == project_id)
    if pool.default_quota is not None and has + size > pool.default_quota:
        message = f"Per-tenant subnet pool prefix quota exceeded: {has} of {pool.default_quota} addresses are taken."
        raise errors.Conflict(message, "SubnetPoolQuotaExceeded")
    prefixes = merged(pool.prefixes)
    if not isinstance(wanted, int):
        if not covers(prefixes, wanted):
            raise errors.BadRequest(f"cidr: {wanted} is not within subnet pool {pool.id}.", "SubnetAllocationError")
        prefixes = [wanted]
    for prefix in prefixes:
        start = int(prefix.network_address)
        for cidr, _ in subnets:
            if int(cidr.network_address) < start + size and start <= int(cidr.broadcast_address):
                start = (int(cidr.broadcast_address) // size + 1) * size
        if start + size - 1 <= int(prefix.broadcast_address):
            return IPv4Network((start, length))
    what = f"prefixlen: no /{length} is" if isinstance(wanted, int) else f"cidr: {wanted} is not"
    raise errors.Conflict(f"{what} free in subnet pool {pool.id}.", "SubnetAllocationError")
