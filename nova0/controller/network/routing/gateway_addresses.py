"""Allocates the addresses of a router's gateway port, at most one per IP version. Call it inside a transaction."""

from __future__ import annotations

from ipaddress import ip_network

from nova0.controller import errors
from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.network import addresses, allocation
from nova0.controller.network.routing import router_ports
from nova0.controller.servers import preconditions

SERVICE_VERSION = 5  # Hosts route IPv6 to external networks from this version on.


def allocate_defaults(port: PortRow) -> None:
    """Give a new gateway port an IPv4 address and, if one is available, an IPv6 address. Raises ApiError 409."""
    if router_ports.ipv4_subnets(port.network_id):
        router_ports.give_ipv4(port)
    for subnet in allocation.subnets_of(port.network_id):
        allocate_if_missing(port, subnet, {})


def allocate_if_missing(port: PortRow, subnet: SubnetRow, known: addresses.Used) -> bool:
    """Give the port an address of the subnet if it has none of that IP version, and return whether it got one.

    A subnet is skipped if it is full or overlaps one of the router's internal subnets.
    """
    cidr = ip_network(subnet.cidr)
    if (
        any(one.interface.version == cidr.version for one in router_ports.held_by(port.id))
        or any(cidr.overlaps(one.interface.network) for one in router_ports.held_inside(port.device_id))
        or not addresses.lowest_free(subnet, known)
    ):
        return False
    allocation.give_addresses(port, [{"subnet_id": subnet.id}], known)
    return True


def replace(port: PortRow, fixed: list[dict[str, str]]) -> None:
    """Give the port exactly the requested addresses. Raises ApiError 400 or 409.

    An entry that names only a subnet keeps the address that the port has there.
    """
    before = {one.subnet_id: {"ip_address": one.ip} for one in router_ports.held_by(port.id)}
    addresses.give_back([port.id])
    named = {one.get("ip_address") for one in fixed}
    before = {subnet: one for subnet, one in before.items() if one["ip_address"] not in named}
    allocation.give_addresses(port, [before.pop(one.get("subnet_id", ""), {}) | one for one in fixed])
    versions = [one.interface.version for one in router_ports.held_by(port.id)]
    if len(set(versions)) < len(versions):
        message = "external_fixed_ips: nova0 supports only one gateway address per IP version."
        raise errors.BadRequest(message, "InvalidInput")
    if 6 in versions:
        preconditions.all_hosts_have(SERVICE_VERSION, "A router gateway with an IPv6 address")
