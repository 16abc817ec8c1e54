"""Connects a load balancer to the subnets of its VIPs and members. Call these functions in a write transaction."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address
from itertools import combinations

from nova0.controller.balancer import ports as balancer_ports
from nova0.controller.balancer.kinds import MEMBER
from nova0.controller.balancer.settings import MAX_SUBNETS, Values
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import Part, Tree
from nova0.controller.caller import Caller
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import host_records
from nova0.controller.network import addresses, allocation, lan, server_firewall, sharing
from nova0.controller.network.physical import segments
from nova0.controller.network.routing.router_ports import Held, held_by
from nova0.controller.network.service import ports
from nova0.controller.network.service.port_specs import PortChanges

NO_DHCP = (
    "A load balancer cannot get its address from the LAN's DHCP server. An administrator can choose its vip_address, "
    "or give the LAN an address range with `nova0 network lan FIRST-LAST`."
)


def allocate_vips(caller: Caller, row: BalancerRow, port_id: str | None) -> None:
    """Create or adopt the VIP port, and complete the addresses in the row's settings."""
    settings = row.settings
    wanted = settings["vip_address"] and addresses.canonical("vip_address", settings["vip_address"])
    if port_id:
        port, held = _adopt(caller, row, port_id, wanted)
        subnet_id, address = held.subnet_id, held.ip
    else:
        subnet = _vip_subnet(caller, settings, wanted)
        port = balancer_ports.create(row.id, row.project_id, _network(caller, subnet.network_id))
        subnet_id, address = subnet.id, _add_address(caller, port, subnet, wanted)
    if settings["vip_network_id"] not in (None, port.network_id):
        raise BadRequest(f"vip_network_id: the VIP's subnet is on network {port.network_id}.")
    row.vip_port_id = port.id
    settings.update(vip_network_id=port.network_id, vip_subnet_id=subnet_id, vip_address=address)
    if len(_vip_subnet_ids(row)) <= len(settings["additional_vips"]):
        raise BadRequest("additional_vips: each VIP needs a subnet of its own.")
    for one in settings["additional_vips"]:
        present = _matching(port, one["subnet_id"], one["ip_address"])
        subnet = _subnet(caller, one["subnet_id"])
        one["ip_address"] = present[0].ip if present else _add_address(caller, port, subnet, one["ip_address"])
    row.own_subnets = [one.subnet_id for one in held_by(port.id)]


def update_vip_port(caller: Caller, row: BalancerRow, given: Values) -> None:
    """Set the security groups and the QoS policy of the VIP port, as far as `given` has them."""
    policy = (given["vip_qos_policy_id"] or "") if "vip_qos_policy_id" in given else None
    if policy is not None or "vip_sg_ids" in given:
        ports.update(
            caller, row.vip_port_id, PortChanges(qos_policy_id=policy, security_groups=given.get("vip_sg_ids"))
        )


def connect_members(caller: Caller, tree: Tree) -> bool:
    """Keep one address in each subnet that a member names. Return whether that needed a new port."""
    row, members = tree.row, tree.all(MEMBER)
    wanted = {*row.own_subnets, *filter(None, (one.settings["subnet_id"] for one in members))}
    if len(wanted) > MAX_SUBNETS:
        raise BadRequest(f"The limit for one load balancer is {MAX_SUBNETS} subnets.")
    before = balancer_ports.of(row.id)
    by_network = {one.network_id: one for one in before}
    for subnet_id in sorted(wanted - {one.subnet_id for one in own_addresses(row)}):
        subnet = _subnet(caller, subnet_id)
        if subnet.network_id not in by_network:
            network = _network(caller, subnet.network_id)
            by_network[network.id] = balancer_ports.create(row.id, row.project_id, network)
        _add_address(caller, by_network[subnet.network_id], subnet, None)
    for port in before:
        for subnet_id in {one.subnet_id for one in held_by(port.id)} - wanted:
            balancer_ports.remove_address(port, subnet_id)
        if not held_by(port.id):
            balancer_ports.release(port)
    if changed := [one.settings for one in members if one.revision == row.revision]:
        _check_destinations(row, changed)
    return len(by_network) > len(before)


def own_addresses(row: BalancerRow) -> list[Held]:
    return [one for port in balancer_ports.of(row.id) for one in held_by(port.id)]


def host_addresses() -> set[str]:
    """Return all addresses that the hosts have reported as their own."""
    found = set()
    for state in filter(None, map(host_records.state_of, HostRow.where("TRUE", names=("host", "state")))):
        found |= {state.address, state.tunnel_address, *state.ipv4_addresses, *state.ipv6_addresses}
    return {one.partition("/")[0] for one in found if one}


def firewall_purpose(member: Part) -> str:
    """Return the description of the security group rules that exist only for this member."""
    return f"Allow load balancer member {member.id}"


def close_firewalls(row: BalancerRow, removed: Iterable[Part]) -> None:
    if purposes := {firewall_purpose(one) for one in removed if one.kind == MEMBER.name}:
        balancer_ports.announce(server_firewall.revoke_everywhere(row.project_id, purposes))


def _check_destinations(row: BalancerRow, members: list[Values]) -> None:
    """Refuse addresses that the host's firewall would block, and subnets between which no route can choose."""
    own = own_addresses(row)
    for one, other in combinations(own, 2):
        if one.subnet_id != other.subnet_id and one.interface.network.overlaps(other.interface.network):
            raise BadRequest(
                f"subnet_id: one load balancer cannot use the overlapping subnets {one.cidr} and {other.cidr}."
            )
    hosts = host_addresses()
    for address in {str(ip_address(one[key])) for one in members for key in ("address", "monitor_address") if one[key]}:
        if any(address == one.ip for one in own):
            raise BadRequest(f"{address} is an address of the load balancer itself.")
        if address in hosts and not any(addresses.holds(one.cidr, address) and _is_virtual(one) for one in own):
            raise BadRequest(f"{address} is the address of a host of the cloud, which a member cannot have.")


def _is_virtual(held: Held) -> bool:
    return not NetworkRow.known("id", SubnetRow.known("id", held.subnet_id).network_id).physical_network


def _vip_subnet_ids(row: BalancerRow) -> set[str]:
    return {row.settings["vip_subnet_id"], *(one["subnet_id"] for one in row.settings["additional_vips"])}


def _matching(port: PortRow, subnet_id: str | None, address: str | None) -> list[Held]:
    return [one for one in held_by(port.id) if subnet_id in (None, one.subnet_id) and address in (None, one.ip)]


def _adopt(caller: Caller, row: BalancerRow, port_id: str, wanted: str | None) -> tuple[PortRow, Held]:
    port = PortRow.one("id", port_id)
    if port is None or port.project_id != row.project_id:
        raise BadRequest(f"vip_port_id: the project has no port {port_id}.")
    found = _matching(port, row.settings["vip_subnet_id"], wanted)
    if len(found) != 1:
        raise BadRequest(f"vip_port_id: {len(found)} addresses of the port match. Select one with vip_address.")
    _check_address(_subnet(caller, found[0].subnet_id), found[0].ip)
    balancer_ports.adopt(row.id, port)
    return port, found[0]


def _vip_subnet(caller: Caller, settings: Values, wanted: str | None) -> SubnetRow:
    if settings["vip_subnet_id"]:
        return _subnet(caller, settings["vip_subnet_id"])
    if not settings["vip_network_id"]:
        raise BadRequest("Specify vip_subnet_id, vip_network_id or vip_port_id.")
    subnets = allocation.subnets_of(_network(caller, settings["vip_network_id"]).id)
    for one in sorted(subnets, key=lambda one: one.ip_version):
        if addresses.holds(one.cidr, wanted) if wanted else addresses.lowest_free(one, {}):
            return one
    raise BadRequest(f"vip_network_id: no subnet of the network has {wanted or 'a free address'}.")


def _network(caller: Caller, id: str) -> NetworkRow:
    network = NetworkRow.one("id", id)
    if network and network.external and not (network.physical_network and sharing.may_use(network, caller.context)):
        raise BadRequest(f"Network {id} is external. Use a project network, and give the VIP port a floating IP.")
    if network is None or not sharing.may_use(network, caller.context):
        raise BadRequest(f"Network {id} could not be found.")
    return network


def _subnet(caller: Caller, id: str) -> SubnetRow:
    subnet = SubnetRow.one("id", id)
    network = subnet and NetworkRow.known("id", subnet.network_id)
    if not (subnet and network and (network.external or sharing.may_use(network, caller.context))):
        raise BadRequest(f"Subnet {id} could not be found.")
    _network(caller, network.id)
    return subnet


def _check_address(subnet: SubnetRow, address: str) -> None:
    if address == subnet.gateway_ip:
        raise BadRequest(f"{address} is the gateway of subnet {subnet.id}. Choose another address.")
    if subnet.cidr == lan.PLACEHOLDER_CIDR:
        raise BadRequest(NO_DHCP)


def _add_address(caller: Caller, port: PortRow, subnet: SubnetRow, wanted: str | None) -> str:
    segments.check_named(NetworkRow.known("id", subnet.network_id), wanted or "", caller.context)
    address = balancer_ports.add_address(port, subnet.id, wanted)
    _check_address(subnet, address)
    return address
