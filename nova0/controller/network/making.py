"""Making networks and ports: ids on the wire (VNI, MAC) and the rows. Inside a store closure."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence
from typing import Any

from nova0.controller import errors
from nova0.controller.db.base_table import new_id
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.network import addresses
from nova0.controller.routing.tables import RouterRow

FIRST_VNI = 1001  # below: left to people who run VXLAN of their own on these hosts
LAST_VNI = 2**24 - 1
_NEXT_VNI = "next_vni"
_MAC_TRIES = 16
Fixed = dict[str, Any]  # an address that is asked for: {"subnet_id"?, "ip_address"?}; without, the lowest free one


def gateway_mac(network_id: str) -> str:
    """The anycast gateway's MAC: the same on every host, from the network's id alone."""
    octets = hashlib.sha256(b"nova0 gateway " + network_id.encode()).digest()[:3]
    return "fa:16:3f:" + ":".join(f"{octet:02x}" for octet in octets)


def network(**values: Any) -> NetworkRow:
    """A network with a VNI no other has; numbers are not used again soon, as hosts may still clean up old ones."""
    network_id = new_id()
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
            raise errors.Conflict("Every VXLAN network number is in use: delete a network.", "NoNetworkAvailable")
    after = vni + 1 if vni < LAST_VNI else FIRST_VNI
    FactRow.put(name=_NEXT_VNI, value=after)
    return vni


def new_mac(network_id: str) -> str:
    """A free MAC on the network, of Neutron's prefix."""
    for _ in range(_MAC_TRIES):
        mac = "fa:16:3e:" + ":".join(f"{octet:02x}" for octet in os.urandom(3))
        if not PortRow.select(PortRow.id).where(PortRow.network_id == network_id, PortRow.mac_address == mac).exists():
            return mac
    raise errors.ApiError(
        503, f"No free MAC address found on network {network_id}.", kind="MacAddressGenerationFailure"
    )


def subnets_of(network_id: str) -> list[SubnetRow]:
    """The oldest first: in that order their addresses are given."""
    return SubnetRow.where("network_id = ? ORDER BY created_at, id", network_id)


def port(
    network_row: NetworkRow, *, fixed: Sequence[Fixed] = ({},), known: addresses.Used | None = None, **values: Any
) -> PortRow:
    """A port with these addresses, where the network has a subnet. ApiError 400/409."""
    row = PortRow.create(id=new_id(), network_id=network_row.id, **({"mac_address": new_mac(network_row.id)} | values))
    give_addresses(row, fixed, known)
    return row


def give_addresses(row: PortRow, fixed: Sequence[Fixed], known: addresses.Used | None = None) -> None:
    """Those named first: else one of them might be given in place of any. ApiError 400/409."""
    subnets, known = subnets_of(row.network_id), {} if known is None else known
    for one in sorted(fixed, key=lambda one: not one.get("ip_address")):
        among = [subnet for subnet in subnets if one.get("subnet_id") in (None, subnet.id)]
        if one.get("subnet_id") and not among:
            message = f"fixed_ips: subnet {one['subnet_id']} is not on network {row.network_id}."
            raise errors.BadRequest(message, "InvalidInput")
        if wanted := one.get("ip_address"):
            addresses.take(addresses.subnet_for(wanted, among, row.network_id), row.id, wanted, known)
        elif among:
            with_room = (subnet for subnet in among[:-1] if addresses.lowest_free(subnet, known))
            addresses.take(next(with_room, among[-1]), row.id, None, known)
