"""Cutting subnets from a pool, so that no two of it overlap. Inside a store closure."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import collapse_addresses, ip_network
from typing import Any

from nova0.controller import errors
from nova0.controller.db.network_tables import SubnetPoolRow, SubnetRow
from nova0.controller.network.addresses import Range


def merged(prefixes: Iterable[str]) -> list[Range]:
    """The same addresses, which are of one family, in as few as can be, sorted."""
    ranges: list[Any] = [ip_network(one) for one in prefixes]
    return list(collapse_addresses(ranges))


def covers(prefixes: list[Range], cidr: Range) -> bool:
    """`prefixes`: merged."""
    return any(cidr.network_address in one and cidr.broadcast_address in one for one in prefixes)


def taken(pool: SubnetPoolRow) -> list[tuple[Range, str]]:
    """Its subnets with their projects, sorted."""
    rows = SubnetRow.select(SubnetRow.cidr, SubnetRow.project_id).where(SubnetRow.subnetpool_id == pool.id)
    return sorted((ip_network(row.cidr), row.project_id) for row in rows)


def allocate(pool: SubnetPoolRow, project_id: str, wanted: Range | int) -> Range:
    """That range, or the lowest that is free of that prefix length; the caller makes the subnet. ApiError 400, 409."""
    length = wanted if isinstance(wanted, int) else wanted.prefixlen
    if not pool.min_prefixlen <= length <= pool.max_prefixlen:
        raise errors.BadRequest(
            f"prefixlen: subnet pool {pool.id} allows /{pool.min_prefixlen} to /{pool.max_prefixlen}, not /{length}.",
            "MinPrefixSubnetAllocationError" if length < pool.min_prefixlen else "MaxPrefixSubnetAllocationError",
        )
    subnets, size = taken(pool), 1 << ((32 if pool.ip_version == 4 else 128) - length)
    has = sum(cidr.num_addresses for cidr, whose in subnets if whose == project_id)
    unit, what = (1, "addresses") if pool.ip_version == 4 else (1 << 64, "ranges of /64")
    if pool.default_quota is not None and has + size > pool.default_quota * unit:
        message = f"Per-tenant subnet pool prefix quota exceeded: {has // unit} of {pool.default_quota} {what} taken."
        command = f"openstack subnet pool set --default-quota {-(-(has + size) // unit)} {pool.id}"
        raise errors.Conflict(
            f"{message} To raise the limit, the pool's owner runs `{command}`.", "SubnetPoolQuotaExceeded"
        )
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
            return type(prefix)((start, length))
    what = f"prefixlen: no /{length} is" if isinstance(wanted, int) else f"cidr: {wanted} is not"
    raise errors.Conflict(f"{what} free in subnet pool {pool.id}.", "SubnetAllocationError")
