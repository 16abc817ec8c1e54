"""Finds the address ranges, subnets and gateways of a VPC. These functions only read."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network

from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, Kind
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network.routing import router_ports
from nova0.controller.network.routing.tables import FloatingIpRow

MAIN = ""  # The association of a main route table has this in place of a subnet ID.
NAT_OWNER = "ec2:nat_gateway"  # This is the device owner of a NAT gateway's port.


def version_of(cidr: str) -> int:
    return 6 if ":" in cidr else 4


def is_within(cidr: str, ranges: Iterable[str]) -> bool:
    inner = ip_network(cidr)
    return any(inner[0] in outer and inner[-1] in outer for outer in map(ip_network, ranges))


def overlaps(cidr: str, ranges: Iterable[str]) -> bool:
    return any(ip_network(cidr).overlaps(ip_network(one)) for one in ranges)


def ranges_of(vpc: RecordRow, version: int | None = None) -> list[str]:
    """Return the CIDR blocks of a VPC, starting with the primary one."""
    return [one for one in (vpc.data["cidr"], *vpc.data.get("blocks", ())) if version in (None, version_of(one))]


def subnets_in(account: Account, vpc_id: str) -> dict[str, SubnetRow]:
    return {id: row for id, row in account.select(kinds.SUBNET, ()).items() if kinds.vpc_of(account, id) == vpc_id}


def ipv6_subnet(account: Account, subnet_id: str) -> SubnetRow | None:
    """Return the subnet that holds the IPv6 block of an EC2 subnet."""
    uuid = account.record(subnet_id).data.get("ipv6")
    return SubnetRow.one("id", uuid) if uuid else None


def subnet_of(port: PortRow) -> str | None:
    """Return the ID of the subnet that has a port's primary address."""
    return next((kinds.SUBNET.id_of(one.subnet_id) for one in router_ports.held_in_family(port.id, 4)), None)


def parts(account: Account, kind: Kind[RecordRow], vpc_id: str) -> list[RecordRow]:
    """Return a VPC's gateways, route tables or network ACLs."""
    return [row for row in account.all(kind).values() if row.data.get("vpc") == vpc_id]


def routes_of(account: Account, subnet_id: str) -> dict[str, str]:
    """Return the targets by destination in a subnet's own route table, or else in the main one."""
    tables = parts(account, kinds.ROUTE_TABLE, kinds.vpc_of(account, subnet_id))
    found = (one for target in (subnet_id, MAIN) for one in tables if target in one.data["associations"].values())
    return next((one.data["routes"] for one in found), {})


def nat_address(gateway: RecordRow) -> FloatingIpRow | None:
    """Return a NAT gateway's elastic IP, as long as it is associated with the gateway's port."""
    rows = FloatingIpRow.where("port_id = ? AND address = ?", gateway.data["port"], gateway.data["public_ip"] or "")
    return rows[0] if rows else None


def unmanaged(port: PortRow) -> PortRow:
    """Return a port that the user wants to change, and refuse one that belongs to a NAT gateway."""
    if port.device_owner == NAT_OWNER:
        raise AwsError("OperationNotPermitted", f"The NAT gateway {port.device_id} manages this interface or address.")
    return port
