"""Gives network interfaces a public address, which is a floating IP."""

from __future__ import annotations

from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.ec2 import kinds, topology
from nova0.controller.ec2.account import Account, invalid
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.network.routing import external, floating, router_ports
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.service import floating_ips, lan

_SERVING = """
    id IN (SELECT router_id FROM router_interface JOIN fixed_address ON fixed_address.port_id = router_interface.port_id
    WHERE network_id = ? AND subnet_id = ?) ORDER BY created_at
"""
_DEFAULT_EXTERNAL = """
    external AND (project_id = ? OR id IN
    (SELECT object_id FROM rbac_policy WHERE action = 'access_as_external' AND target_tenant IN (?, '*')))
    ORDER BY is_default DESC, created_at, id LIMIT 1
"""


def find_network_id(account: Account) -> str | None:
    """Return the external network that gateways and public addresses use."""
    rows = NetworkRow.where(_DEFAULT_EXTERNAL, account.project_id, account.project_id, names=("id",))
    return rows[0].id if rows else None


def network(account: Account) -> NetworkRow:
    if id := find_network_id(account):
        return NetworkRow.known("id", id)
    # An ephemeral cloud lacks the network only if its user has asked for that.
    if not account.caller.services.testing and (simulated := external.create_simulated()):
        return simulated
    message = "The cloud has no external network. An administrator can add one with `nova0 network lan FIRST-LAST`."
    raise AwsError("InsufficientAddressCapacity", message)


def routers_of(subnet: SubnetRow) -> list[RouterRow]:
    return RouterRow.where(_SERVING, subnet.network_id, subnet.id)


def can_reach(account: Account, subnet: SubnetRow, network_id: str) -> bool:
    """Return whether a subnet has a route to an external network, or can get one because it has no router."""
    if routers := routers_of(subnet):
        return any(one.external_network_id == network_id for one in routers)
    own = NetworkRow.known("id", subnet.network_id)
    return own.project_id == account.project_id and own.physical_network is None and bool(subnet.gateway_ip)


def is_egress_only(account: Account, vpc_id: str) -> bool:
    """Return whether a VPC's router is on the external network only for an egress-only gateway."""
    if vpc_id == kinds.default_vpc_id(account) or topology.parts(account, kinds.GATEWAY, vpc_id):
        return False
    return bool(topology.parts(account, kinds.EGRESS_GATEWAY, vpc_id))


def check_border_group(account: Account, name: str) -> None:
    if name not in ("", account.region):
        raise invalid(f"The only network border group is {account.region}.")


def prepare(account: Account, port: PortRow, network_id: str, fixed_ip: str = "") -> str:
    """Route a port's subnet to an external network, and return the port's address that a floating IP will map to."""
    held = [one for one in router_ports.held_by(port.id) if one.interface.version == 4 and fixed_ip in ("", one.ip)]
    if not held:
        raise AwsError("InvalidParameterValue", f"The network interface has no such IPv4 address {fixed_ip}".strip())
    subnet = SubnetRow.known("id", held[0].subnet_id)
    vpc_id = kinds.vpc_of(account, kinds.SUBNET.id_of(subnet.id))
    if not can_reach(account, subnet, network_id) or is_egress_only(account, vpc_id):
        raise AwsError("Gateway.NotAttached", f"Network {vpc_id} is not attached to any internet gateway")
    if not routers_of(subnet):
        liveness = Liveness.of(account.caller.services.hosts)
        lan.ensure_router(account.caller, port, subnet, NetworkRow.known("id", network_id), liveness)
    return held[0].ip


def request(account: Account, port: PortRow, subnet: SubnetRow) -> None:
    """Give a port an automatic address now, or else when its VPC gets an internet gateway."""
    vpc_id = kinds.vpc_of(account, kinds.SUBNET.id_of(subnet.id))
    is_connected = vpc_id == kinds.default_vpc_id(account) or any(one.external_network_id for one in routers_of(subnet))
    if is_connected and not is_egress_only(account, vpc_id):
        assign(account, port, network(account).id)
    else:
        account.save(kinds.INTERFACE.id_of(port.id), wants_public_ip=vpc_id)


def automatic(port: PortRow) -> list[FloatingIpRow]:
    return FloatingIpRow.where("port_id = ? AND description = ?", port.id, floating.AUTOMATIC)


def assign(account: Account, port: PortRow, network_id: str) -> None:
    """Give a port an address that is released with it."""
    if not FloatingIpRow.where("port_id = ?", port.id):
        fixed_ip = prepare(account, port, network_id)
        allocate(account, network_id, port_id=port.id, fixed_ip_address=fixed_ip, description=floating.AUTOMATIC)


def allocate(account: Account, network_id: str, **attributes: str) -> FloatingIpRow:
    try:
        spec = floating_ips.FloatingIpSpec(floating_network_id=network_id, **attributes)
        return floating_ips.create(account.caller, spec).row
    except ApiError as error:
        if error.kind == "IpAddressGenerationFailure":
            raise AwsError("InsufficientAddressCapacity", "The external network has no free address.") from None
        raise
