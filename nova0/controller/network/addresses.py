"""Addresses of a subnet: its pools, the lowest free one, taking and giving back. Inside a store closure."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network
from socket import inet_aton

import peewee

from nova0.controller import errors
from nova0.controller.db.network_tables import FixedAddressRow, SubnetRow
from nova0.controller.db.sql.connection import DATABASE

Pool = dict[str, str]  # {"start", "end"}
Used = dict[str, set[int]]  # subnet id -> its addresses in use: read once where one transaction takes several
NOT_FOR_GUESTS = {  # what a guest could not use; any other range may be in use elsewhere, also on its host
    IPv4Network("0.0.0.0/8"): "this network",
    IPv4Network("127.0.0.0/8"): "loopback",
    IPv4Network("169.254.0.0/16"): "the link itself, metadata too",
    IPv4Network("224.0.0.0/4"): "multicast",
    IPv4Network("240.0.0.0/4"): "broadcast and nothing else",
}


def range_for_guests(field: str, text: str) -> IPv4Network:
    """Of a CIDR in a request. ApiError 400."""
    if ":" in text:
        raise errors.BadRequest(f"{field}: nova0 has no IPv6 subnets yet; use an IPv4 range.", "InvalidInput")
    if "/" not in text:
        raise errors.BadRequest(f"{field}: {text} has no prefix length, e.g. /24.", "InvalidInput")
    cidr = IPv4Network(text, strict=False)
    if cidr.network_address != IPv4Address(text.partition("/")[0]):
        raise errors.BadRequest(f"{field}: {text} has host bits set; did you mean {cidr}?", "InvalidInput")
    for kept, purpose in NOT_FOR_GUESTS.items():
        if cidr.overlaps(kept):
            message = f"{field}: {cidr} can't be given to guests: {kept} is for {purpose}. Use e.g. 10.20.0.0/24."
            raise errors.BadRequest(message, "InvalidInput")
    return cidr


def default_gateway(cidr: IPv4Network) -> str | None:
    return str(cidr.network_address + 1) if cidr.num_addresses > 2 else None


def default_pools(cidr: IPv4Network, gateway: str | None) -> list[Pool]:
    """All hosts of the subnet but its gateway, as one or two ranges."""
    first, last = int(cidr.network_address) + 1, int(cidr.broadcast_address) - 1
    ranges = [(first, last)]
    if gateway is not None and first <= int(IPv4Address(gateway)) <= last:
        middle = int(IPv4Address(gateway))
        ranges = [(first, middle - 1), (middle + 1, last)]
    return [{"start": str(IPv4Address(low)), "end": str(IPv4Address(high))} for low, high in ranges if low <= high]


def check_pools(cidr: IPv4Network, gateway: str | None, pools: list[Pool]) -> None:
    """ApiError 400/409 naming the pool that is backwards, outside, overlapping, or holds the gateway."""
    for pool in pools:
        if ":" in pool["start"] + pool["end"]:
            raise errors.BadRequest(f"allocation_pools: {pool['start']} is no IPv4 address.", "InvalidAllocationPool")
    ranges = sorted((int(IPv4Address(pool["start"])), int(IPv4Address(pool["end"]))) for pool in pools)
    first, last = int(cidr.network_address) + 1, int(cidr.broadcast_address) - 1
    before = -1
    for start, end in ranges:
        shown = f"{IPv4Address(start)}-{IPv4Address(end)}"
        if start > end:
            raise errors.BadRequest(f"allocation_pools: {shown} ends before it starts.", "InvalidAllocationPool")
        if start < first or end > last:
            raise errors.BadRequest(
                f"allocation_pools: {shown} is not within the hosts of {cidr}.", "OutOfBoundsAllocationPool"
            )
        if start <= before:
            raise errors.Conflict(f"allocation_pools: {shown} overlaps another pool.", "OverlappingAllocationPools")
        if gateway is not None and start <= int(IPv4Address(gateway)) <= end:
            raise errors.Conflict(
                f"Gateway ip {gateway} conflicts with allocation pool {shown}.", "GatewayConflictWithAllocationPools"
            )
        before = end


def used(subnet: SubnetRow) -> set[int]:
    found = DATABASE.rows("SELECT ip_address FROM fixed_address WHERE subnet_id = ?", (subnet.id,))
    return {int.from_bytes(inet_aton(address)) for (address,) in found}  # there may be ten thousand


def _ranges(subnet: SubnetRow) -> Iterator[tuple[int, int]]:
    for pool in subnet.allocation_pools:
        yield int(IPv4Address(pool["start"])), int(IPv4Address(pool["end"]))


def free_count(subnet: SubnetRow) -> int:
    """How many addresses of its pools nobody has."""
    taken = used(subnet)
    return sum(high - low + 1 - sum(1 for one in taken if low <= one <= high) for low, high in _ranges(subnet))


def lowest_free(subnet: SubnetRow, known: Used) -> str | None:
    """Of its pools."""
    if subnet.id not in known:
        known[subnet.id] = used(subnet)
    taken = known[subnet.id]
    found = next((one for low, high in _ranges(subnet) for one in range(low, high + 1) if one not in taken), None)
    return None if found is None else str(IPv4Address(found))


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
        return IPv4Address(address) in IPv4Network(cidr)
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
            why = "is used up; give its network another subnet."
            if not subnet.allocation_pools:
                why = "gives none by itself, for it has no allocation pool: name an address, or give it a pool."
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
        known[subnet.id].add(int(IPv4Address(wanted)))
    return wanted


def check_usable(subnet: SubnetRow, wanted: str) -> None:
    """ApiError 400 when it is no host address of the subnet, or its gateway's."""
    cidr = IPv4Network(subnet.cidr)
    try:
        address = IPv4Address(wanted)
    except ValueError:
        raise errors.BadRequest(f"fixed_ip: {wanted} is not an IPv4 address.", "InvalidInput") from None
    if address not in cidr or address in (cidr.network_address, cidr.broadcast_address):
        raise errors.BadRequest(
            f"IP address {wanted} is not a valid IP for the specified subnet {cidr}.", "InvalidIpForSubnet"
        )
    if wanted == subnet.gateway_ip:
        raise errors.BadRequest(f"IP address {wanted} is the gateway of subnet {cidr}.", "InvalidIpForSubnet")


def is_taken(subnet: SubnetRow, wanted: str) -> bool:
    return FixedAddressRow.get_or_none(subnet_id=subnet.id, ip_address=wanted) is not None


def give_back(port_ids: list[str]) -> None:
    FixedAddressRow.delete().where(FixedAddressRow.port_id.in_(port_ids)).execute()
