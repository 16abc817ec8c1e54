"""The ports that hold the addresses of routers and floating addresses. Inside a store closure."""

from __future__ import annotations

from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network import addresses, allocation, port_owners

INTERFACE, GATEWAY, FLOATING = "network:router_interface", "network:router_gateway", "network:floatingip"
OWNERS = (INTERFACE, GATEWAY, FLOATING)
NO_PROJECT = ""  # of those on external networks, as in Neutron: only admins see them, and no quota counts them
_HELD = (
    'SELECT "port_id", "subnet_id", "ip_address", "cidr", "gateway_ip" FROM "fixed_address" '
    'JOIN "subnet" ON "subnet"."id" = "subnet_id" WHERE "port_id" {} ORDER BY "fixed_address"."id"'
)


class Held(NamedTuple):
    """An address of a port, and its subnet."""

    port_id: str
    subnet_id: str
    ip: str
    cidr: str
    gateway: str | None

    @property
    def interface(self) -> IPv4Interface | IPv6Interface:
        return ip_interface(f"{self.ip}/{self.cidr.rpartition('/')[2]}")


def held_by(port_id: str | None) -> list[Held]:
    """In the order in which they were given."""
    return [Held._make(row) for row in DATABASE.rows(_HELD.format("= ?"), (port_id,))]


def held_in_family(port_id: str, version: int) -> list[Held]:
    """Return a port's addresses of one IP version, in the order in which they were given."""
    return [one for one in held_by(port_id) if one.interface.version == version]


def held_inside(router_id: str) -> list[Held]:
    """By the interfaces of a router."""
    among = 'IN (SELECT "port_id" FROM "router_interface" WHERE "router_id" = ?)'
    return [Held._make(row) for row in DATABASE.rows(_HELD.format(among), (router_id,))]


def ipv4_subnets(network_id: str) -> list[SubnetRow]:
    """The oldest first."""
    return [row for row in allocation.subnets_of(network_id) if ":" not in row.cidr]


def make(network_id: str, owner: str, device_id: str, project_id: str = NO_PROJECT) -> PortRow:
    """One without an address."""
    return PortRow.create(
        network_id=network_id,
        project_id=project_id,
        mac_address=allocation.new_mac(network_id),
        device_owner=owner,
        device_id=device_id,
        status="N/A" if owner == FLOATING else "ACTIVE",
        port_security_enabled=False,
    )


def give_ipv4(port: PortRow, subnet_id: str | None = None, wanted: str | None = None) -> str:
    """That address, or the lowest free one of that subnet or of any. ApiError 400, 409."""
    among = [row for row in ipv4_subnets(port.network_id) if subnet_id in (None, row.id)]
    if not among:
        named = f"subnet_id: network {port.network_id} has no IPv4 subnet {subnet_id}."
        raise errors.BadRequest(named if subnet_id else f"Network {port.network_id} does not contain any IPv4 subnet.")
    if wanted:
        return addresses.take(addresses.subnet_for(wanted, among, port.network_id), port.id, wanted)
    known: addresses.Used = {}
    with_room = (subnet for subnet in among[:-1] if addresses.lowest_free(subnet, known))
    return addresses.take(next(with_room, among[-1]), port.id, None, known)


def remove(port_id: str) -> None:
    """With its addresses."""
    addresses.give_back([port_id])
    PortRow.delete().where(PortRow.id == port_id).execute()


def is_as_asked(port_id: str | None, fixed: list[dict[str, str]]) -> bool:
    """Whether these `fixed_ips` are what the port has."""
    have = [{"subnet_id": one.subnet_id, "ip_address": one.ip} for one in held_by(port_id)]
    return len(fixed) == len(have) and all(any(one.items() <= had.items() for one in fixed) for had in have)


def check_delete(row: PortRow) -> None:
    """Through the API of ports. ApiError 409 for one of these."""
    if row.device_owner in (*OWNERS, *port_owners.appliances()):
        raise errors.Conflict(
            f"Port {row.id} cannot be deleted directly via the port API: has device owner {row.device_owner}.",
            "ServicePortInUse",
        )


def check_update(row: PortRow, item: dict[str, Any]) -> None:
    """Of one of these only name and description change. ApiError 409 for anything else that differs from what is."""
    for key in sorted(item.keys() - {"name", "description"}) if row.device_owner in OWNERS else ():
        value, has = item[key], getattr(row, "vnic_type" if key == "binding:vnic_type" else key, None)
        same = is_as_asked(row.id, value) if key == "fixed_ips" else (value or None) == (has or None)
        if not same:
            message = f"{key}: port {row.id} cannot be changed via the port API: has device owner {row.device_owner}."
            raise errors.Conflict(message, "ServicePortInUse")


def check_device_update(port: PortRow, item: dict[str, Any]) -> None:
    """Raise Conflict if an update would change the device or the addresses of a declared owner's port."""
    if port.device_owner not in port_owners.nouns():
        return
    changed = [
        key
        for key in ("device_id", "device_owner", "mac_address")
        if item.get(key, getattr(port, key)) != getattr(port, key)
    ]
    if "fixed_ips" in item and not is_as_asked(port.id, item["fixed_ips"]):
        changed.append("fixed_ips")
    if changed:
        device = f"{port_owners.nouns()[port.device_owner]} {port.device_id}"
        raise errors.Conflict(f"{changed[0]}: port {port.id} is in use by {device}.", "ServicePortInUse")
