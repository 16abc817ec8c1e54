"""Where a new network lies: in a tunnel, or on a physical network, flat or in a VLAN. Inside a store closure."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import msgspec

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.hosts import host_records
from nova0.controller.network import addresses, allocation
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.wireguard import underlay
from nova0.objects.host import Carries, lacking
from nova0.objects.network.topology import Segment

TYPES = ("vxlan", "flat", "vlan")
LAST_VLAN = 4094
MTU = 1500  # of a provider network that names none


def of(network: NetworkRow) -> Segment | None:
    """None for a tunnel."""
    if network.physical_network is None:
        return None
    return Segment(physical_network=network.physical_network, vlan=network.vlan)


def shown(network: NetworkRow) -> tuple[str, str | None, int | None]:
    """Its type, physical network and segmentation id."""
    if network.physical_network is None:
        return "vxlan", None, network.vni
    return "vlan" if network.vlan else "flat", network.physical_network, network.vlan or None


def columns(kind: str | None, physical: str | None, number: int | None, mtu: int | None) -> dict[str, Any]:
    """Of a network that is asked for with these; none for a tunnel. ApiError 400, 409."""
    if kind in (None, "vxlan"):
        if physical:
            raise _invalid("provider:physical_network specified for vxlan network: use provider:network_type flat")
        return {}
    if not physical:
        raise _invalid(f"provider:physical_network required for {kind} provider network")
    if kind == "flat" and number is not None:
        raise _invalid("provider:segmentation_id specified for flat network")
    if kind == "vlan" and (number is None or number > LAST_VLAN):
        raise _invalid(f"provider:segmentation_id of a VLAN provider network is required, from 1 to {LAST_VLAN}")
    every = _reported()
    hosts = {host: one for host, one in every.items() if physical in one.physical_networks}
    if not hosts:
        known = ", ".join(sorted({name for one in every.values() for name in one.physical_networks})[:20]) or "none"
        raise _invalid(
            f"physical_network '{physical}' unknown for {'VLAN' if number else 'flat'} provider network (hosts have: "
            f"{known}): add {physical}:INTERFACE to physical_networks of the hosts on it"
        )
    if number and all("vlan" in one.kernel_lacks for one in hosts.values()):
        raise _invalid(f"no host on physical network {physical} supports VLANs: {lacking(min(hosts), 'vlan')}")
    if not number and all(physical in one.unbridgeable for one in hosts.values()):
        why = hosts[min(hosts)].unbridgeable[physical]
        raise _invalid(f"no host can bridge physical network {physical}. On {min(hosts)}, {why.what}: {why.remedy}")
    most = max(one.physical_networks[physical] for one in hosts.values())
    if mtu is not None and mtu > most:
        raise _invalid(f"Requested MTU is too big, maximum is {most} on physical network {physical}")
    if NetworkRow.where("physical_network = ? AND vlan = ?", physical, number or 0, names=("id",)):
        if number:
            message = f"Unable to create the network. The VLAN {number} on physical network {physical} is in use."
            raise errors.Conflict(message, "VlanIdInUse")
        message = f"Unable to create the flat network. Physical network {physical} is in use."
        raise errors.Conflict(message, "FlatNetworkInUse")
    return {"physical_network": physical, "vlan": number or 0, "mtu": mtu or min(MTU, most)}


def default_mtu(network: NetworkRow) -> int:
    """Return the MTU that an existing network gets for the value 0."""
    if not (name := network.physical_network):
        return int(underlay.network_mtu() or NetworkRow.mtu.default)
    return min([MTU, *(one.physical_networks.get(name, MTU) for one in _reported().values())])


def check_mtu(network: NetworkRow) -> None:
    """Of one whose MTU was changed. ApiError 400 where it is more than a host on its physical network has."""
    name = network.physical_network or ""
    for host, one in _reported().items() if name else ():
        if network.mtu > (most := one.physical_networks.get(name, network.mtu)):
            raise _invalid(f"Requested MTU is too big, maximum is {most} on physical network {name} at {host}")


def check_named(network: NetworkRow, address: str, context: RequestContext) -> None:
    """Of an address that is asked for by name. Outside the pools are those of the physical network's own machines, the
    hosts among them. ApiError 403."""
    for subnet in allocation.subnets_of(network.id) if network.physical_network and not context.is_admin else ():
        if addresses.holds(subnet.cidr, address) and not ipv6.is_automatic(subnet):
            kept = addresses.canonical("fixed_ips", address)
            if not (addresses.in_pools(subnet, kept) or addresses.is_taken(subnet, kept)):
                message = f"Only an admin can assign {kept}: it is outside the pools of provider network {network.id}."
                raise errors.Forbidden(message, "PolicyNotAuthorized")


def _reported() -> dict[str, Carries]:
    found = {}
    for host, carries in host_records.reported("carries").items():
        with suppress(msgspec.ValidationError):  # a record that cannot be read
            found[host] = msgspec.convert(carries, Carries)
    return found


def _invalid(why: str) -> errors.ApiError:
    return errors.BadRequest(f"Invalid input for operation: {why}.", "InvalidInput")
