"""A port takes the address that a physical network's own DHCP server gave its guest. Inside a store closure."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortBindingRow, PortRow, SubnetRow
from nova0.controller.network import addresses, allocation, revision
from nova0.controller.network.routing import floating


def record(host: str, port_id: str, address: str) -> tuple[list[str], list[str]]:
    """In place of its first IPv4 address. Returns the networks and the servers whose hosts are to be notified.
    ApiError where it can't have it."""
    port = PortRow.one("id", port_id)
    if port is None or not PortBindingRow.where("port_id = ? AND host = ?", port_id, host):
        raise errors.Conflict(f"the port is not bound to {host}")
    subnets = [one for one in allocation.subnets_of(port.network_id) if one.ip_version == 4]
    if NetworkRow.known("id", port.network_id).physical_network is None or any(one.enable_dhcp for one in subnets):
        raise errors.Conflict("the port's network does not use external DHCP")
    subnet = addresses.subnet_for(address, subnets, port.network_id)
    own = [one for one in FixedAddressRow.where("port_id = ? ORDER BY id", port_id) if ":" not in one.ip_address]
    if not own:
        raise errors.Conflict("the port has no IPv4 address")
    if any(one.ip_address == address for one in own):
        return [], []
    holder = FixedAddressRow.get_or_none(subnet_id=subnet.id, ip_address=address)
    changed = [port, *([_displace(holder, subnet, subnets)] if holder else [])]
    FixedAddressRow.change({"id": own[0].id}, subnet_id=subnet.id, ip_address=address)
    for row in changed:
        PortRow.change({"id": row.id}, revision=row.revision + 1, updated_at=now())
    floating.follow([row.id for row in changed])
    servers = [row.device_id for row in changed if row.server_id]
    return revision.ports_changed(changed), servers


def _displace(held: FixedAddressRow, subnet: SubnetRow, subnets: list[SubnetRow]) -> PortRow:
    """Outside the pools the server has the last word: the port whose lease has run out gets an address of the pools
    again. ApiError 409."""
    port = PortRow.known("id", held.port_id)
    if port.device_owner.startswith(allocation.CLOUDS_OWN) or addresses.in_pools(subnet, held.ip_address):
        raise errors.Conflict(f"port {port.id} has that address")
    for one in (subnet, *subnets):
        if free := addresses.lowest_free(one, {}):
            FixedAddressRow.change({"id": held.id}, subnet_id=one.id, ip_address=free)
            return port
    raise errors.Conflict(
        f"port {port.id} has that address, and the allocation pools have no free address to replace it"
    )
