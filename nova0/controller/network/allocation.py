"""Allocates VNIs and MAC addresses, and creates the rows of networks and ports. Call it inside a transaction."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence
from typing import Any, NamedTuple

import peewee

from nova0.controller import errors
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortRow, SubnetRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network import addresses
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.routing.tables import RouterRow
from nova0.controller.network.wireguard import underlay

FIRST_VNI = 1001  # below: left to people who run VXLAN of their own on these hosts
LAST_VNI = 2**23 - 1  # above: the links of routers
_NEXT_VNI = "next_vni"
_MAC_TRIES = 16
_GIVE = 'INSERT INTO "fixed_address" ("subnet_id", "ip_address", "port_id") VALUES '
_AT_ONCE = 250  # rows in one statement, which SQLite bounds
CLOUDS_OWN = "network:"  # how device_owner begins for ports of routers and floating addresses
Fixed = dict[str, Any]  # what is asked for: {"subnet_id"?, "ip_address"?}; with neither, an address of each family


def gateway_mac(network_id: str) -> str:
    """The anycast gateway's MAC: the same on every host, from the network's id alone."""
    octets = hashlib.sha256(b"nova0 gateway " + network_id.encode()).digest()[:3]
    return "fa:16:3f:" + ":".join(f"{octet:02x}" for octet in octets)


def network(**values: Any) -> NetworkRow:
    """A network with a VNI no other has; numbers are not used again soon, as hosts may still clean up old ones."""
    network_id = new_id()
    if "mtu" not in values and (mtu := underlay.network_mtu()):
        values["mtu"] = mtu
    return NetworkRow.create(id=network_id, vni=next_vni(), gateway_mac=gateway_mac(network_id), **values)


def has_vni(vni: int) -> bool:
    """Whether a network or a router has that number."""
    return any(table.where("vni = ?", vni, names=("id",)) for table in (NetworkRow, RouterRow))


def next_vni() -> int:
    """For a network or a router that is made in this transaction. ApiError 409."""
    fact = FactRow.get_or_none(FactRow.name == _NEXT_VNI)
    start = vni = int(fact.value) if fact else FIRST_VNI
    while has_vni(vni):
        vni = vni + 1 if vni < LAST_VNI else FIRST_VNI
        if vni == start:
            raise errors.Conflict("Every VXLAN VNI is in use: delete a network.", "NoNetworkAvailable")
    after = vni + 1 if vni < LAST_VNI else FIRST_VNI
    FactRow.put(name=_NEXT_VNI, value=after)
    return vni


def new_mac(network_id: str) -> str:
    """A free MAC on the network, of Neutron's prefix."""
    for _ in range(_MAC_TRIES):
        mac = "fa:16:3e:" + ":".join(f"{octet:02x}" for octet in os.urandom(3))
        if not PortRow.where("network_id = ? AND mac_address = ?", network_id, mac, names=("id",)):
            return mac
    raise errors.ApiError(
        503, f"No free MAC address found on network {network_id}.", kind="MacAddressGenerationFailure"
    )


def subnets_of(network_id: str) -> list[SubnetRow]:
    """The oldest first: in that order their addresses are given."""
    return SubnetRow.where("network_id = ? ORDER BY created_at, id", network_id)


def port(
    network_row: NetworkRow,
    *,
    fixed: Sequence[Fixed] = ({},),
    known: addresses.Used | None = None,
    subnets: list[SubnetRow] | None = None,
    **values: Any,
) -> PortRow:
    """A port with these addresses, where the network has a subnet. ApiError 400/409."""
    row = PortRow.create(id=new_id(), network_id=network_row.id, **({"mac_address": new_mac(network_row.id)} | values))
    give_addresses(row, fixed, known, subnets)
    return row


def give_addresses(
    row: PortRow, fixed: Sequence[Fixed], known: addresses.Used | None = None, subnets: list[SubnetRow] | None = None
) -> None:
    """Those named first: else one of them might be given in place of any. Last, unless none is asked for, those that
    its guest makes itself. A port of the cloud's own gets one address for each entry and no more. ApiError 400/409."""
    subnets, known = subnets or subnets_of(row.network_id), {} if known is None else known
    of_guest = not row.device_owner.startswith(CLOUDS_OWN)
    automatic = [subnet for subnet in subnets if of_guest and ipv6.is_automatic(subnet)]
    for one in sorted(fixed, key=lambda one: not one.get("ip_address")):
        among = [subnet for subnet in subnets if one.get("subnet_id") in (None, subnet.id)]
        if one.get("subnet_id") and not among:
            message = f"fixed_ips: subnet {one['subnet_id']} is not on network {row.network_id}."
            raise errors.BadRequest(message, "InvalidInput")
        if one.get("ip_address"):
            wanted = addresses.canonical("fixed_ips", one["ip_address"])
            among = [subnet for subnet in among if one.get("subnet_id") or addresses.holds(subnet.cidr, wanted)]
            subnet = addresses.subnet_for(wanted, among, row.network_id)
            if subnet in automatic:
                check_automatic(subnet, wanted, row.mac_address)
            else:
                addresses.take(subnet, row.id, wanted, known)
        else:
            for family in families([subnet for subnet in among if subnet not in automatic])[: 2 if of_guest else 1]:
                _give_any(row, family, known)
    for subnet in automatic if fixed else ():
        addresses.take(subnet, row.id, ipv6.RFC2462.address(subnet.cidr, row.mac_address), known)


def families(subnets: list[SubnetRow]) -> list[list[SubnetRow]]:
    """Those of IPv4, then those of IPv6; a family that has none is left out."""
    return [found for version in (4, 6) if (found := [one for one in subnets if one.ip_version == version])]


def _give_any(row: PortRow, among: list[SubnetRow], known: addresses.Used) -> None:
    subnet = next((subnet for subnet in among[:-1] if addresses.lowest_free(subnet, known)), among[-1])
    wanted = ipv6.by_account(subnet, row.mac_address, row.project_id)
    if ipv6.is_automatic(subnet):
        wanted = ipv6.RFC2462.address(subnet.cidr, row.mac_address)
    elif wanted and (not addresses.in_pools(subnet, wanted) or addresses.is_taken(subnet, wanted)):
        wanted = None
    addresses.take(subnet, row.id, wanted, known)


def check_automatic(subnet: SubnetRow, wanted: str, mac: str | None) -> None:
    """ApiError 400 unless a guest with that MAC (None: not known yet) makes this address itself in the subnet."""
    if mac is None or ipv6.RFC2462.address(subnet.cidr, mac) != wanted:
        raise errors.BadRequest(
            f"IPv6 address {wanted} cannot be directly assigned to a port on subnet {subnet.id} as the subnet is "
            "configured for automatic addresses.",
            "AllocationOnAutoAddressSubnet",
        )


class Readdressed(NamedTuple):
    """Describes ports whose addresses change together. A `PortRow` for each of thousands would delay other writes."""

    macs: dict[str, str]  # The keys are the ports' IDs.
    servers: set[str]
    samples: list[PortRow]  # One partial row stands for all ports with the same project and security groups.


def _readdress(network_id: str, condition: Any) -> Readdressed:
    """Raise the revisions of the ports that match a condition, which all belong to one network."""
    server = peewee.Case(None, [(PortRow.has_server(), PortRow.device_id)])
    query = PortRow.select(PortRow.id, PortRow.mac_address, server, PortRow.project_id, PortRow.security_groups)
    found = DATABASE.execute(query.where(condition)).fetchall()
    PortRow.update(revision=PortRow.revision + 1, updated_at=now()).where(condition).execute()
    samples = [
        PortRow(network_id=network_id, project_id=project, security_groups=PortRow.security_groups.python_value(groups))
        for project, groups in dict.fromkeys(row[3:] for row in found)
    ]
    return Readdressed({row[0]: row[1] for row in found}, {row[2] for row in found if row[2]}, samples)


def give_automatic(subnet: SubnetRow) -> Readdressed:
    """Give each guest port of the network its address in a new SLAAC subnet."""
    of_guests = (PortRow.network_id == subnet.network_id) & ~PortRow.device_owner.startswith(CLOUDS_OWN)
    ports, subnet_id, cidr = _readdress(subnet.network_id, of_guests), subnet.id, subnet.cidr
    rows = [(subnet_id, ipv6.RFC2462.address(cidr, mac), port_id) for port_id, mac in ports.macs.items()]
    if subnet.gateway_ip in {address for _, address, _ in rows}:
        mac = ipv6.RFC2462.mac(str(subnet.gateway_ip))
        raise errors.Conflict(
            f"gateway_ip: {subnet.gateway_ip} conflicts with the address of the port with MAC {mac}.", "GatewayIpInUse"
        )
    for start in range(0, len(rows), _AT_ONCE):
        some = rows[start : start + _AT_ONCE]
        DATABASE.execute_sql(_GIVE + ", ".join(["(?, ?, ?)"] * len(some)), [value for row in some for value in row])
    return ports


def take_back(subnet: SubnetRow) -> Readdressed:
    """Its addresses, for it is to go. Returns the ports that had them. ApiError 409 unless all are addresses that
    guests made themselves, and no server's port is left with none."""
    table = FixedAddressRow
    have = PortRow.id.in_(table.select(table.port_id).where(table.subnet_id == subnet.id))
    other = peewee.fn.EXISTS(table.select().where(table.port_id == PortRow.id, table.subnet_id != subnet.id))
    need = PortRow.device_owner.startswith(CLOUDS_OWN) | (PortRow.has_server() & ~other)
    if PortRow.select().where(have & need if ipv6.is_automatic(subnet) else have).exists():
        raise errors.Conflict(
            f"Unable to complete operation on subnet {subnet.id}: "
            "One or more ports have an IP allocation from this subnet.",
            "SubnetInUse",
        )
    ports = _readdress(subnet.network_id, have)
    table.delete().where(table.subnet_id == subnet.id).execute()
    return ports
