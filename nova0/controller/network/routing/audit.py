"""Whether the books of addresses are in order: each has one owner that exists, and each owner has its own.

Every change of them is one transaction, so this holds at any moment, also in the middle of an operation. What it finds
comes of a fault of nova0's or of a hand in the database. It only reads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from ipaddress import ip_address, ip_network
from typing import Any

from nova0.controller.network import port_owners
from nova0.controller.network.routing.router_ports import FLOATING, GATEWAY, INTERFACE
from nova0.controller.network.wireguard.vpns import OWNER as VPN

# ruff: noqa: S608 - words of our own
Rows = Callable[[str], Iterable[Any]]  # runs a statement; all calls see the same moment of the store

_HELD = "SELECT ip_address, port.id, device_id FROM port JOIN fixed_address ON port_id = port.id WHERE "
_NOT_OF_ITS_PORT = "NOT EXISTS (SELECT 1 FROM fixed_address a WHERE a.port_id = f.port_id AND ip_address = fixed_ip)"
_APPLIANCES = ", ".join(f"'{owner}'" for owner in sorted(port_owners.appliances()))
_FAULTS = {  # what is said of each row -> the statement that finds them
    "leaked: {} is allocated to port {}, which no longer exists": (
        "SELECT ip_address, port_id FROM fixed_address WHERE port_id NOT IN (SELECT id FROM port)"
    ),
    "leaked: {} is allocated to port {} of server {}, which no longer exists": (
        f"{_HELD} (made_by_us OR substr(device_owner, 1, 8) = 'compute:' AND device_id != '') "
        f"AND device_owner NOT IN ({_APPLIANCES}) "
        "AND NOT EXISTS (SELECT 1 FROM instance WHERE uuid = device_id AND deleted_at IS NULL)"
    ),
    "leaked: {} is allocated to port {} of floating IP {}, which no longer exists or does not use it": (
        f"{_HELD} device_owner = '{FLOATING}' "
        "AND NOT EXISTS (SELECT 1 FROM floating_ip f WHERE f.id = device_id AND own_port_id = port.id "
        "AND address = ip_address)"
    ),
    "leaked: {} is allocated to port {}, which is not the gateway of router {}": (
        f"{_HELD} device_owner = '{GATEWAY}' "
        "AND NOT EXISTS (SELECT 1 FROM router WHERE router.id = device_id AND gateway_port_id = port.id)"
    ),
    "leaked: {} is allocated to port {}, which is not an interface of router {}": (
        f"{_HELD} device_owner = '{INTERFACE}' AND NOT EXISTS (SELECT 1 FROM router_interface i "
        "JOIN router ON router.id = router_id WHERE router_id = device_id AND i.port_id = port.id)"
    ),
    "leaked: {} is allocated to port {} of VPN {}, which no longer exists": (
        f"{_HELD} device_owner = '{VPN}' AND NOT EXISTS (SELECT 1 FROM vpn WHERE vpn.port_id = port.id)"
    ),
    "not kept: port {} of VPN {} no longer exists or has no address": (
        "SELECT port_id, id FROM vpn WHERE port_id NOT IN (SELECT port_id FROM fixed_address)"
    ),
    "not kept: no port reserves floating IP {} ({}), so it could be allocated twice": (
        "SELECT address, id FROM floating_ip f "
        "WHERE NOT EXISTS (SELECT 1 FROM fixed_address a WHERE a.port_id = own_port_id AND ip_address = address)"
    ),
    "not kept: interface {} of router {} no longer exists or has no address": (
        "SELECT port_id, router_id FROM router_interface WHERE port_id NOT IN (SELECT port_id FROM fixed_address)"
    ),
    "not kept: gateway {} of router {} no longer exists": (
        "SELECT gateway_port_id, id FROM router WHERE gateway_port_id IS NOT NULL "
        "AND gateway_port_id NOT IN (SELECT id FROM port)"
    ),
    "doubled: floating IP {} exists {} times on network {}": (
        "SELECT address, COUNT(*), network_id FROM floating_ip GROUP BY network_id, address HAVING COUNT(*) > 1"
    ),
    "doubled: {} of port {} has {} floating IPs of network {}": (
        "SELECT fixed_ip, port_id, COUNT(*), network_id FROM floating_ip WHERE port_id IS NOT NULL "
        "GROUP BY network_id, port_id, fixed_ip HAVING COUNT(*) > 1"
    ),
    "astray: floating IP {} maps to {}, which port {} does not have": (
        f"SELECT address, fixed_ip, port_id FROM floating_ip f WHERE port_id IS NOT NULL AND {_NOT_OF_ITS_PORT}"
    ),
    "astray: port forwarding {} maps to {}, which port {} does not have": (
        f"SELECT id, fixed_ip, port_id FROM port_forwarding f WHERE {_NOT_OF_ITS_PORT}"
    ),
}
_ADDRESSES = (
    "SELECT ip_address, port.id, port.network_id, subnet_id, cidr FROM fixed_address JOIN port ON port.id = port_id "
    "LEFT JOIN subnet ON subnet.id = subnet_id AND subnet.network_id = port.network_id ORDER BY fixed_address.id"
)


def faults(rows: Rows) -> list[str]:
    """A line for each; none where all is in order."""
    found = [line.format(*row) for line, statement in _FAULTS.items() for row in rows(statement)]
    return sorted([*found, *_misplaced(rows)])


def _misplaced(rows: Rows) -> Iterator[str]:
    """What the unique index can't see: it compares texts, and within one subnet."""
    holders: dict[tuple[str, object], str] = {}
    range_of = cache(ip_network)
    for text, port_id, network_id, subnet_id, cidr in rows(_ADDRESSES):
        try:
            address = ip_address(text)
            fits = cidr is not None and address in range_of(cidr)
        except ValueError:
            yield f"astray: {text!r} of port {port_id} or the CIDR of subnet {subnet_id} cannot be parsed"
            continue
        if not fits:
            yield (
                f"astray: {text} of port {port_id} is allocated in subnet {subnet_id}, which no longer exists or "
                "does not match"
            )
        if (network_id, address) in holders:
            yield (
                f"doubled: {address} on network {network_id} is allocated to ports {holders[network_id, address]} "
                f"and {port_id}"
            )
        holders[network_id, address] = port_id
