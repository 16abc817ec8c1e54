"""The private IPv4 addresses and the IPv6 addresses of network interfaces."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.ec2 import kinds, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing
from nova0.controller.ec2.actions import route_tables
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network.routing import router_ports
from nova0.controller.network.service import ports
from nova0.controller.network.service.port_specs import PortChanges

_UPDATE = "network PUT /ports/{id}"
FixedIps = list[dict[str, str]]


@action(_UPDATE)
def assign_private_ip_addresses(
    account: Account,
    network_interface_id: str,
    private_ip_addresses: Sequence[str] = (),
    secondary_private_ip_address_count: int = 0,
) -> Item:
    port, subnet_id = _placed(account, network_interface_id)
    subnet = account.get(kinds.SUBNET, subnet_id)
    added = _assign(account, port, subnet, private_ip_addresses, secondary_private_ip_address_count)
    shown = [{"PrivateIpAddress": one} for one in added]
    return {"NetworkInterfaceId": network_interface_id, "AssignedPrivateIpAddresses": shown}


@action(_UPDATE)
def unassign_private_ip_addresses(account: Account, network_interface_id: str, private_ip_addresses: list[str]) -> None:
    port, _ = _placed(account, network_interface_id)
    if not set(private_ip_addresses) <= {one.ip for one in router_ports.held_in_family(port.id, 4)[1:]}:
        raise invalid(f"Some of the addresses are not secondary addresses of {network_interface_id}.")
    _unassign(account, port, private_ip_addresses)


@action(_UPDATE)
def assign_ipv6_addresses(
    account: Account, network_interface_id: str, ipv6_addresses: Sequence[str] = (), ipv6_address_count: int = 0
) -> Item:
    port, subnet_id = _placed(account, network_interface_id)
    if not (ipv6_addresses or ipv6_address_count):
        raise missing("Ipv6AddressCount")
    subnet = _ipv6_subnet(account, subnet_id, ipv6_addresses, ipv6_address_count)
    added = _assign(account, port, subnet, ipv6_addresses, ipv6_address_count)
    route_tables.apply(account, kinds.vpc_of(account, subnet_id))
    return {"NetworkInterfaceId": network_interface_id, "AssignedIpv6Addresses": added}


@action(_UPDATE)
def unassign_ipv6_addresses(account: Account, network_interface_id: str, ipv6_addresses: list[str]) -> Item:
    port, subnet_id = _placed(account, network_interface_id)
    named, subnet = list(map(ports.normalized, ipv6_addresses)), _ipv6_subnet(account, subnet_id)
    if not set(named) <= {one.ip for one in router_ports.held_by(port.id) if one.subnet_id == subnet.id}:
        raise invalid(f"Some of the addresses are not assigned to {network_interface_id}.")
    _unassign(account, port, named)
    route_tables.apply(account, kinds.vpc_of(account, subnet_id))
    return {"NetworkInterfaceId": network_interface_id, "UnassignedIpv6Addresses": named}


def ipv4(subnet: SubnetRow, primary: str, listed: Sequence[Item], more: int) -> FixedIps:
    """Return the IPv4 addresses of a new port. The primary one is first, and `more` others are chosen automatically."""
    ordered = sorted(listed, key=lambda one: not one.get("Primary"))
    named = list(filter(None, [primary, *(one.get("PrivateIpAddress") for one in ordered)]))
    return _fixed_ips(subnet, named, more if named or more < 0 else more + 1)


def ipv6(account: Account, subnet_id: str, listed: Sequence[Item], count: int | None) -> FixedIps:
    """Return the IPv6 addresses of a new port. A count, even 0, overrides the subnet's AssignIpv6AddressOnCreation."""
    named = [one.get("Ipv6Address", "") for one in listed]
    if count is None:
        is_automatic = account.record(subnet_id).data.get("assigns_ipv6") and topology.ipv6_subnet(account, subnet_id)
        count = 1 if is_automatic and not named else 0
    return _fixed_ips(_ipv6_subnet(account, subnet_id, named, count), named, count) if named or count else []


def _ipv6_subnet(account: Account, subnet_id: str, named: Sequence[str] = (), count: int = 0) -> SubnetRow:
    if named and count:
        raise bad_combination("Specify either IPv6 addresses or their count.")
    if (subnet := topology.ipv6_subnet(account, subnet_id)) is None:
        raise invalid(f"The subnet {subnet_id} has no IPv6 CIDR block.")
    return subnet


def _fixed_ips(subnet: SubnetRow, named: Sequence[str], more: int, present: int = 0) -> FixedIps:
    named = list(dict.fromkeys(named))
    if more < 0 or present + len(named) + more > ports.MAX_FIXED_IPS:
        message = f"An interface can have {ports.MAX_FIXED_IPS} IPv{subnet.ip_version} addresses."
        raise AwsError("PrivateIpAddressLimitExceeded", message)
    automatic = [{"subnet_id": subnet.id} for _ in range(more)]
    return [{"subnet_id": subnet.id, "ip_address": one} for one in named] + automatic


def _placed(account: Account, interface_id: str) -> tuple[PortRow, str]:
    port = topology.unmanaged(account.get(kinds.INTERFACE, interface_id))
    if (subnet_id := topology.subnet_of(port)) is None:
        raise invalid("The network interface is in no subnet.")
    return port, subnet_id


def _assign(account: Account, port: PortRow, subnet: SubnetRow, named: Sequence[str], more: int) -> list[str]:
    before = [one.ip for one in router_ports.held_by(port.id)]
    present = sum(topology.version_of(one) == subnet.ip_version for one in before)
    added = _fixed_ips(subnet, [one for one in named if one not in before], more, present)
    changes = PortChanges(fixed_ips=[{"ip_address": one} for one in before] + added)
    after = ports.update(account.caller, port.id, changes).fixed_ips
    return [one.ip_address for one in after if one.ip_address not in before]


def _unassign(account: Account, port: PortRow, named: Sequence[str]) -> None:
    kept = [{"ip_address": one.ip} for one in router_ports.held_by(port.id) if one.ip not in named]
    ports.update(account.caller, port.id, PortChanges(fixed_ips=kept))
