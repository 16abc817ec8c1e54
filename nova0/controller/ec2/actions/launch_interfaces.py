"""The network interfaces of RunInstances."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.ec2 import kinds, public_ips, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid
from nova0.controller.ec2.actions import (
    dhcp_options,
    interface_addresses,
    security_groups,
    subnets,
)
from nova0.controller.ec2.kinds import INTERFACE, SUBNET
from nova0.controller.errors import AwsError
from nova0.controller.network import allocation
from nova0.controller.network.routing import router_ports
from nova0.controller.network.service import ports
from nova0.controller.network.service.port_specs import PortChanges

MAX_INTERFACES = 16
MEMBERS = {
    "NetworkInterfaces": "AssociatePublicIpAddress DeleteOnTermination Description DeviceIndex Groups "
    "NetworkInterfaceId PrivateIpAddress PrivateIpAddresses SecondaryPrivateIpAddressCount SubnetId "
    "Ipv6AddressCount Ipv6Addresses",
    "NetworkInterfaces.Ipv6Addresses": "Ipv6Address",
}
FIXED = {"NetworkInterfaces.InterfaceType": ("interface",)}


class Interface(NamedTuple):
    """A requested network interface. It names either an existing port or a subnet."""

    wanted: Item
    port: PortRow | None
    subnet: SubnetRow
    vpc_id: str
    groups: list[str]


def requested(account: Account, wanted: Sequence[Item], group_names: Sequence[str], zone: str) -> list[Interface]:
    """Validate the requested interfaces, and return them in the order of their device indexes."""
    indexes = sorted(one.get("DeviceIndex", -1) for one in wanted)
    if indexes[0] != 0 or len(set(indexes)) < len(indexes) or len(indexes) > MAX_INTERFACES:
        raise invalid(f"Up to {MAX_INTERFACES} network interfaces need distinct device indexes, and one must be 0.")
    found = []
    for one in sorted(wanted, key=lambda one: one["DeviceIndex"]):
        port = account.get(INTERFACE, one["NetworkInterfaceId"]) if one.get("NetworkInterfaceId") else None
        if port and any(value for name, value in one.items() if name not in ("NetworkInterfaceId", "DeviceIndex")):
            raise bad_combination("An existing network interface can have no other parameter than its device index.")
        if port and port.device_id:
            raise AwsError("InvalidNetworkInterface.InUse", f"Interface: [{one['NetworkInterfaceId']}] in use.")
        subnet_id = topology.subnet_of(port) if port else one.get("SubnetId")
        if not (subnet_id := subnet_id or subnets.default_id(account, zone)):
            raise AwsError("MissingInput", "No subnets found for the default VPC. Please specify a subnet.")
        subnet, vpc_id = account.get(SUBNET, subnet_id), kinds.vpc_of(account, subnet_id)
        groups = [] if port else security_groups.for_interface(account, vpc_id, one.get("Groups", ()), group_names)
        found.append(Interface(one, port, subnet, vpc_id, groups))
    return found


def _is_in_subnet(port: PortRow, subnet: SubnetRow) -> bool:
    """Return whether a new port got its address from this subnet, and not from another one of the same network."""
    is_only = len(allocation.subnets_of(subnet.network_id)) == 1
    return is_only or any(one.subnet_id == subnet.id for one in router_ports.held_by(port.id))


def configure(account: Account, nic: Interface, port: PortRow, *, is_only: bool) -> PortRow:
    """Apply the options of a network interface to the port that the server got, and return the updated port."""
    wanted, id, subnet_id = nic.wanted, INTERFACE.id_of(port.id), SUBNET.id_of(nic.subnet.id)
    if wanted["DeviceIndex"] != port.position:
        account.save(id, index=(port.device_id, wanted["DeviceIndex"]))
    if nic.port:
        return port
    listed, more = wanted.get("PrivateIpAddresses", ()), wanted.get("SecondaryPrivateIpAddressCount", 0)
    fixed = interface_addresses.ipv4(nic.subnet, wanted.get("PrivateIpAddress", ""), listed, more)
    fixed += interface_addresses.ipv6(
        account, subnet_id, wanted.get("Ipv6Addresses", ()), wanted.get("Ipv6AddressCount")
    )
    is_dual_stack = topology.ipv6_subnet(account, subnet_id)  # Then the port has got an IPv6 address, wanted or not.
    is_placed = not is_dual_stack and fixed == [{"subnet_id": nic.subnet.id}] and _is_in_subnet(port, nic.subnet)
    changes = PortChanges(
        description=wanted.get("Description") or None,
        fixed_ips=None if is_placed else fixed,
        security_groups=nic.groups if port.port_security_enabled and nic.groups != port.security_groups else None,
        extra_dhcp_opts=dhcp_options.port_options(account, nic.vpc_id) or None,
    )
    if changes.given():
        ports.update(account.caller, port.id, changes)
        port = PortRow.known("id", port.id)
    if not wanted.get("DeleteOnTermination", True):
        port = ports.set_deleted_with_server(account.caller, port.id, False)
    is_public = wanted.get("AssociatePublicIpAddress")
    if is_public or (is_public is None and is_only and subnets.maps_public_ips(account, subnet_id)):
        public_ips.request(account, port, nic.subnet)
    return port
