"""Addresses of a subnet: its pools, the lowest free one, taking and giving back. Inside a store closure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_interface, ip_network
from itertools import chain, filterfalse
from socket import AF_INET, AF_INET6, inet_pton

import peewee

from nova0.controller import errors
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, SubnetRow
from nova0.controller.db.sql.connection import DATABASE

Range = IPv4Network | IPv6Network
Pool = dict[str, str]  # {"start", "end"}
Used = dict[str, set[int]]  # subnet id -> its addresses in use: read once where one transaction takes several
NOT_FOR_GUESTS: dict[Range, str] = {  # what a guest could not use; any other range may be in use elsewhere, too
    IPv4Network("0.0.0.0/8"): "unspecified source addresses",
    IPv4Network("127.0.0.0/8"): "loopback",
    IPv4Network("169.254.0.0/16"): "link-local addresses and metadata",
    IPv4Network("224.0.0.0/4"): "multicast",
    IPv4Network("240.0.0.0/4"): "broadcast and future use",
    IPv6Network("::/8"): "loopback and IPv4-mapped addresses",
    IPv6Network("fe80::/10"): "link-local addresses and metadata",
    IPv6Network("ff00::/8"): "multicast",
}


def canonical(field: str, text: str) -> str:
    """An address in a request, with its prefix length if it has one, in the one way it is kept. ApiError 400."""
    try:
        found = ip_interface(text)
    except ValueError:
        found = None
    if found is None or "%" in text or getattr(found, "ipv4_mapped", None):
        raise errors.BadRequest(f"{field}: {text} is not a valid IPv4 or IPv6 address.", "InvalidInput")
    return str(found if "/" in text else found.ip)


def range_for_guests(field: str, text: str) -> Range:
    """Of a CIDR in a request, without its host bits, as in Neutron. ApiError 400."""
    if "/" not in text:
        raise errors.BadRequest(f"{field}: {text} has no prefix length, e.g. /24.", "InvalidInput")
    cidr = ip_network(text, strict=False)
    for kept, purpose in NOT_FOR_GUESTS.items():
        if cidr.version == kept.version and cidr.overlaps(kept):
            example = "10.20.0.0/24" if cidr.version == 4 else "fd00:20::/64"
            message = (
                f"{field}: {cidr} cannot be used for servers: {kept} is reserved for {purpose}. Use e.g. {example}."
            )
            raise errors.BadRequest(message, "InvalidInput")
    return cidr


def _text(number: int, version: int) -> str:
    return str(IPv4Address(number) if version == 4 else IPv6Address(number))


def _hosts(cidr: Range) -> tuple[int, int]:
    """The first and the last. IPv6 has no broadcast."""
    return int(cidr.network_address) + 1, int(cidr.broadcast_address) - (cidr.version == 4)


def is_host(cidr: Range, address: str) -> bool:
    """Whether a machine in the range can have that address."""
    first, last = _hosts(cidr)
    found = ip_address(address)
    return found.version == cidr.version and first <= int(found) <= last


def default_gateway(cidr: Range) -> str | None:
    return str(cidr.network_address + 1) if cidr.num_addresses > 2 else None


def default_pools(cidr: Range, gateway: str | None) -> list[Pool]:
    """All hosts of the subnet but its gateway, as one or two ranges."""
    first, last = _hosts(cidr)
    ranges = [(first, last)]
    if gateway is not None and is_host(cidr, gateway):
        middle = int(ip_address(gateway))
        ranges = [(first, middle - 1), (middle + 1, last)]
    version = cidr.version
    return [{"start": _text(low, version), "end": _text(high, version)} for low, high in ranges if low <= high]


def check_pools(cidr: Range, gateway: str | None, pools: list[Pool]) -> None:
    """ApiError 400/409 naming the pool that is backwards, outside, overlapping, or holds the gateway."""
    for address in (address for pool in pools for address in pool.values()):
        if ip_address(address).version != cidr.version:
            message = f"allocation_pools: {address} is not an IPv{cidr.version} address."
            raise errors.BadRequest(message, "InvalidAllocationPool")
    ranges = sorted((int(ip_address(pool["start"])), int(ip_address(pool["end"]))) for pool in pools)
    first, last = _hosts(cidr)
    before = -1
    for start, end in ranges:
        shown = f"{_text(start, cidr.version)}-{_text(end, cidr.version)}"
        if start > end:
            raise errors.BadRequest(f"allocation_pools: {shown} ends before it starts.", "InvalidAllocationPool")
        if start < first or end > last:
            raise errors.BadRequest(
                f"allocation_pools: {shown} is not within the host address range of {cidr}.",
                "OutOfBoundsAllocationPool",
            )
        if start <= before:
            raise errors.Conflict(f"allocation_pools: {shown} overlaps another pool.", "OverlappingAllocationPools")
        if gateway is not None and start <= int(ip_address(gateway)) <= end:
            raise errors.Conflict(
                f"gateway_ip: Gateway ip {gateway} conflicts with allocation pool {shown}.",
                "GatewayConflictWithAllocationPools",
            )
        before = end


def used(subnet: SubnetRow) -> set[int]:
    """Return the subnet's addresses that are in use. They are read as one string, because there may be thousands."""
    query = f"SELECT {DATABASE.string_agg}(ip_address, ' ') FROM fixed_address WHERE subnet_id = ?"  # noqa: S608
    [(found,)] = DATABASE.rows(query, (subnet.id,))
    return set(_numbers(subnet, (found or "").split()))


def _numbers(subnet: SubnetRow, addresses: Iterable[str]) -> Iterator[int]:
    return map(int.from_bytes, map(partial(inet_pton, AF_INET if subnet.ip_version == 4 else AF_INET6), addresses))


def _ranges(subnet: SubnetRow) -> Iterator[tuple[int, int]]:
    for pool in subnet.allocation_pools:
        low, high = _numbers(subnet, (pool["start"], pool["end"]))
        yield low, high


def pool_size(subnet: SubnetRow) -> int:
    """How many addresses its pools have."""
    return sum(high - low + 1 for low, high in _ranges(subnet))


def in_pools(subnet: SubnetRow, address: str) -> bool:
    """`address`: of the subnet's family."""
    return any(low <= int(ip_address(address)) <= high for low, high in _ranges(subnet))


def free_count(subnet: SubnetRow) -> int:
    """How many addresses of its pools nobody has."""
    taken = used(subnet)
    return sum(high - low + 1 - sum(1 for one in taken if low <= one <= high) for low, high in _ranges(subnet))


def has_free(subnets: list[SubnetRow], count: int) -> bool:
    """Return whether the pools of these subnets have `count` free addresses in total."""
    query = f"SELECT count(*) FROM fixed_address WHERE subnet_id IN {placeholders(len(subnets))}"  # noqa: S608
    [(taken,)] = DATABASE.rows(query, [one.id for one in subnets])  # This includes addresses outside the pools.
    return sum(map(pool_size, subnets)) - taken >= count or sum(map(free_count, subnets)) >= count


def lowest_free(subnet: SubnetRow, known: Used) -> str | None:
    """Of its pools; it looks at one more than are taken, however large they are."""
    if subnet.id not in known:
        known[subnet.id] = used(subnet)
    pools = chain.from_iterable(range(low, high + 1) for low, high in _ranges(subnet))
    found = next(filterfalse(known[subnet.id].__contains__, pools), None)
    return None if found is None else _text(found, subnet.ip_version)


def subnet_for(wanted: str, subnets: list[SubnetRow], network_id: str) -> SubnetRow:
    """The one of these in which a port can have that address. ApiError 400."""
    if len(subnets) != 1:
        subnets = [one for one in subnets if holds(one.cidr, wanted)]
    if not subnets:
        raise errors.BadRequest(f"Network {network_id} has no subnet for address {wanted}.", "InvalidIpForNetwork")
    check_usable(subnets[0], wanted)
    return subnets[0]


def holds(cidr: str, address: str) -> bool:
    """False for what is no address, too."""
    try:
        return ip_address(address) in ip_network(cidr)
    except ValueError:
        return False


def take(subnet: SubnetRow, port_id: str, wanted: str | None = None, known: Used | None = None) -> str:
    """Give a port an address: `wanted`, which may lie outside the pools, else the lowest free one.

    ApiError: 400 not in the subnet, 409 in use, 409 exhausted.
    """
    known = {} if known is None else known
    if wanted is None:
        wanted = lowest_free(subnet, known)
        if wanted is None:
            why = "is exhausted. Add another subnet to the network."
            if not subnet.allocation_pools:
                why = "has no allocation pool. Specify an address, or add a pool."
            raise errors.Conflict(
                f"No more IP addresses available on network {subnet.network_id}: subnet {subnet.cidr} {why}",
                "IpAddressGenerationFailure",
            )
    else:
        check_usable(subnet, wanted)
    try:
        FixedAddressRow.create(subnet_id=subnet.id, ip_address=wanted, port_id=port_id)
    except peewee.IntegrityError:
        raise errors.Conflict(
            f"IP address {wanted} already allocated in subnet {subnet.id}", "IpAddressAlreadyAllocated"
        ) from None
    if subnet.id in known:
        known[subnet.id].update(_numbers(subnet, [wanted]))
    return wanted


def check_usable(subnet: SubnetRow, wanted: str) -> None:
    """Raise BadRequest unless `wanted` is a host address of the subnet, and not that of a physical gateway."""
    cidr = ip_network(subnet.cidr)
    if "/" in wanted or not is_host(cidr, canonical("fixed_ip", wanted)):
        raise errors.BadRequest(
            f"IP address {wanted} is not a valid IP for the specified subnet {cidr}.", "InvalidIpForSubnet"
        )
    if wanted == subnet.gateway_ip and has_physical_gateway(subnet):
        raise errors.BadRequest(f"IP address {wanted} is the gateway of subnet {cidr}.", "InvalidIpForSubnet")


def has_physical_gateway(subnet: SubnetRow) -> bool:
    """Return whether the subnet's gateway is a machine outside the cloud."""
    network = NetworkRow.known("id", subnet.network_id)
    return bool(network.external) or network.physical_network is not None


def is_taken(subnet: SubnetRow, wanted: str) -> bool:
    return bool(FixedAddressRow.where("subnet_id = ? AND ip_address = ?", subnet.id, wanted))


def give_back(port_ids: list[str]) -> None:
    FixedAddressRow.delete().where(FixedAddressRow.port_id.in_(port_ids)).execute()
