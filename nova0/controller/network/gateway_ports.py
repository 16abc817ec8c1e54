"""Lets a port have its subnet's gateway address, so that a firewall or VPN server routes for the subnet.

Call these functions inside a store transaction.
"""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortRow
from nova0.controller.network import addresses, allocation


def holder(network_id: str, address: str | None) -> PortRow | None:
    """Return the port that has this address on the network."""
    for subnet in allocation.subnets_of(network_id) if address else ():
        if addresses.holds(subnet.cidr, address or ""):
            for held in FixedAddressRow.where("subnet_id = ? AND ip_address = ?", subnet.id, address):
                return PortRow.known("id", held.port_id)
    return None


def is_guest(port: PortRow | None) -> bool:
    """Return whether the port exists and belongs to no router, floating IP or VPN of the cloud."""
    return port is not None and not port.device_owner.startswith(allocation.CLOUDS_OWN)


def check_allowed(network: NetworkRow, address: str, context: RequestContext) -> None:
    """Raise Forbidden if the caller asks for a free gateway address of another project's network."""
    if not address or context.can_see(network.project_id):
        return
    address = addresses.canonical("fixed_ips", address)
    if any(address == one.gateway_ip for one in allocation.subnets_of(network.id)) and not holder(network.id, address):
        message = f"Only the owner of network {network.id} may use its gateway address {address}."
        raise errors.Forbidden(message, "PolicyNotAuthorized")
