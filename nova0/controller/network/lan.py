"""Finds the network that represents the site's LAN, and checks its settings. Call these functions in a transaction.

With an address range, it is the default external network, and a server gets a floating IP. With the LAN's DHCP server,
it is a shared flat network, and a server gets an interface on it.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.network_tables import NetworkRow, SubnetRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import host_records
from nova0.controller.network import allocation
from nova0.controller.network.routing import external
from nova0.objects.host import HostState

NAME = "lan"
# A port needs an address before the LAN's DHCP server answers. This range (RFC 2544) cannot conflict with a lease.
PLACEHOLDER_CIDR = "198.18.0.0/22"


class Lan(NamedTuple):
    network: NetworkRow
    subnets: list[SubnetRow]  # The IPv4 subnets that exist on the LAN.

    @property
    def uses_dhcp(self) -> bool:
        return not self.network.external


def find(project_id: str) -> Lan | None:
    bridged = "name = ? AND shared AND NOT external AND physical_network IS NOT NULL ORDER BY created_at"
    network = external.default(project_id) or next(iter(NetworkRow.where(bridged, NAME)), None)
    if network is None:
        return None
    subnets = allocation.subnets_of(network.id)
    return Lan(network, [one for one in subnets if one.ip_version == 4 and one.cidr != PLACEHOLDER_CIDR])


def host_ranges() -> list[IPv4Network]:
    """Return the networks of the hosts' cluster addresses, the most common first."""
    found: Counter[IPv4Network] = Counter()
    for state in _host_states():
        with suppress(ValueError):  # The cluster address may be an IPv6 address.
            found.update(one for one in _ranges(state) if IPv4Address(state.address) in one)
    return [network for network, _ in found.most_common()]


def subnet_of_range(first: IPv4Address, last: IPv4Address, given: IPv4Network | None) -> IPv4Network:
    """Return the LAN's subnet for an address range. Raise BadRequest if the range cannot be used."""
    if last < first:
        raise BadRequest(f"last: {last} comes before {first}. Swap the two addresses.")
    states = _host_states()
    for state in states:
        with suppress(ValueError):
            if first <= IPv4Address(state.address) <= last:
                raise BadRequest(f"first: the range includes {state.address}, the address of the host {state.host}.")
    known = [one for state in states for one in _ranges(state)]
    simulated = [] if known else [IPv4Network((first, 24), strict=False)]
    subnet = given or next((one for one in [*known, *simulated] if first in one), None)
    if subnet is None:
        have = ", ".join(map(str, (host_ranges() or known)[:3]))
        raise BadRequest(f"first: no host is on the network of {first}. Choose addresses in {have}.")
    for field, address in (("first", first), ("last", last)):
        if not subnet.network_address < address < subnet.broadcast_address:
            raise BadRequest(f"{field}: {address} is not a usable address in the LAN's subnet, {subnet}.")
    return subnet


def physical_network() -> str:
    """Return the physical network that the most hosts can bridge servers to. Raise BadRequest if there is none."""
    carried = {state.host: state.carries for state in _host_states()}
    found = Counter(name for one in carried.values() for name in one.physical_networks if name not in one.unbridgeable)
    if not found:
        reasons = [
            f" On {host}, {why.what}: {why.remedy}."
            for host, one in carried.items()
            for why in one.unbridgeable.values()
        ]
        more = " `nova0 doctor` lists the other hosts." if reasons[1:] else ""
        raise BadRequest(
            "dhcp: no host can bridge servers to the LAN, which needs a bridge, or a wired NIC with a static address. "
            f"Specify an address range instead, or create a bridge.{''.join(reasons[:1])}{more}"
        )
    return found.most_common(1)[0][0]


def _host_states() -> list[HostState]:
    return [state for row in HostRow.select().order_by(HostRow.host) if (state := host_records.state_of(row))]


def _ranges(state: HostState) -> list[IPv4Network]:
    return [IPv4Network(one, strict=False) for one in state.ranges]
