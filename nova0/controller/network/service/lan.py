"""Sets up the LAN, and connects servers to it. Each change is one transaction, so a refusal leaves nothing behind."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.network import addresses, lan, lan_names, quotas, resources, server_firewall, server_ports
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.routing import routers as routing
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.tables import FloatingIpRow, InterfaceRow, RouterRow
from nova0.controller.network.service import networks, routers, subnets
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.servers import instances, preconditions, server_actions
from nova0.controller.servers.tasks import ATTACH, DETACH
from nova0.objects.states import VmState

RULE_PURPOSE = "Allow the LAN"
NOT_SET_UP = "The LAN is not set up. An administrator can do that with `nova0 network lan FIRST-LAST`."


class Status(NamedTuple):
    lan: lan.Lan | None
    free: int | None  # The number of unused addresses, or None if the LAN's DHCP server assigns them.
    host_ranges: list[IPv4Network]  # Only an administrator gets these.


@service_call("compute GET /lan", needs="reader", resource="network")
def status(caller: Caller) -> Status:
    def transaction() -> Status:
        found = lan.find(caller.context.project_id)
        free = sum(map(addresses.free_count, found.subnets)) if found and not found.uses_dhcp else None
        return Status(found, free, lan.host_ranges() if caller.context.is_admin else [])

    return caller.store.read(transaction)


@service_call("compute POST /lan", needs="admin", resource="network")
def set_up(
    caller: Caller,
    *,
    first: str | None = None,
    last: str | None = None,
    dhcp: bool = False,
    cidr: str | None = None,
    members_choose: bool | None = None,
) -> None:
    """Create the LAN's network. If it already has an address range in the same subnet, replace that range.

    `members_choose` says whether members may choose the address of a floating IP. It can also be changed alone.
    """
    keeps_addresses = members_choose is not None and not (first or last or dhcp or cidr)
    if (first or last) if dhcp else not ((first and last) or keeps_addresses):
        raise BadRequest("first: specify either the first and the last address, or dhcp.")
    try:
        given = IPv4Network(cidr, strict=False) if cidr else None
    except ValueError:
        raise BadRequest(f"cidr: {cidr!r:.60} is not an IPv4 subnet such as 192.168.1.0/24.") from None

    def transaction() -> None:
        existing = lan.find(caller.project_id)
        if first and last:
            _set_range(caller, existing, _address("first", first), _address("last", last), given)
        elif dhcp:
            if existing is None:
                _create_bridged(caller, given)
            elif not existing.uses_dhcp or (given and str(given) not in [one.cidr for one in existing.subnets]):
                raise _other_lan(existing)
        if members_choose is not None:
            if (found := required(caller.project_id)).uses_dhcp and members_choose:
                raise BadRequest("members_choose: the LAN's DHCP server assigns the addresses. Reserve one there.")
            NetworkRow.change({"id": found.network.id}, members_choose_addresses=members_choose)

    caller.store.write(transaction)


@service_call("compute DELETE /lan", needs="admin", resource="network")
def remove(caller: Caller) -> None:
    """Delete the network of the LAN and the routers that nova0 created for it. Raise Conflict while it is in use."""

    def transaction() -> list[str]:
        network, affected = required(caller.project_id).network, []
        of_server = "substr(device_owner, 1, 8) = 'compute:' AND device_id != ''"
        attached = PortRow.where(f"network_id = ? AND {of_server}", network.id)
        if count := len(attached) + len(FloatingIpRow.where("network_id = ? AND router_id IS NOT NULL", network.id)):
            raise Conflict(f"LAN addresses are still in use ({count}). Run `nova0 expose SERVER --lan --rm` first.")
        for router in RouterRow.where("external_network_id = ? AND (name = ? OR auto_allocated)", network.id, lan.NAME):
            for interface in InterfaceRow.where("router_id = ?", router.id):
                affected.append(routing.remove_interface(router, interface.port_id, None)[0])
            routing.remove(router)
        for router in RouterRow.where("external_network_id = ? LIMIT 1", network.id):
            raise Conflict(f"The router {router.name or router.id} uses the LAN as its gateway. Delete it first.")
        networks.remove(network)
        return affected

    notify_hosts(caller, caller.store.write(transaction))


@service_call("compute GET /servers/{id}/lan", needs="reader", resource="server")
def name_of(caller: Caller, server_id: str) -> tuple[str | None, bool]:
    """Return a server's mDNS name, and whether it is still waiting for one."""

    def transaction() -> tuple[str | None, bool]:
        uuid = instances.get(server_id, caller.context, in_cell=True).uuid
        is_expected, name = lan_names.is_expected(uuid), lan_names.name_of(uuid)
        return (name, not name) if is_expected else (None, False)

    return caller.store.read(transaction)


@service_call("compute POST /servers/{id}/lan", needs="member", resource="server")
def connect(caller: Caller, server_id: str) -> str | None:
    """Give a server a LAN address, and allow all traffic from the LAN. Return the address, or None if DHCP assigns it.

    The server may still be building. Repeating the call changes nothing.
    """
    liveness = Liveness.of(caller.services.hosts)

    def transaction() -> tuple[str | None, list[str]]:
        server = _changeable(caller, server_id)
        found, address = required(server.project_id), None
        if server.vm_state == VmState.BUILDING:
            server_ports.allocate(server, server.spec.requested_networks)
        ports = server_ports.rows_of(server.uuid)
        port = next((one for one in ports if one.network_id == found.network.id), None)
        if port is None and found.uses_dhcp:
            server_actions.begin_task(ATTACH.name, ATTACH, server.uuid, caller.context, {"net_id": found.network.id})
            port = next(one for one in server_ports.rows_of(server.uuid) if one.network_id == found.network.id)
        elif port is None:
            port, address = add_floating_ip(caller, ports, found.network, liveness)
        affected = [one.network_id for one in ports]
        for subnet in found.subnets if port.port_security_enabled else ():
            affected += server_firewall.allow(port, RULE_PURPOSE, direction="ingress", remote_ip_prefix=subnet.cidr)
        return address, affected

    address, affected = caller.store.write(transaction)
    _notify(caller, server_id, affected)
    return address


@service_call("compute DELETE /servers/{id}/lan", needs="member", resource="server")
def disconnect(caller: Caller, server_id: str) -> None:
    """Remove the server's LAN address and its rule. A floating IP that the user allocated stays in the project."""

    def transaction() -> list[str]:
        server = _changeable(caller, server_id)
        network, ports = required(server.project_id).network, server_ports.rows_of(server.uuid)
        leading = floating.leading_to([one.id for one in ports])
        floating_ips = [one for one in leading if one.network_id == network.id and one.port_id]
        attached = [one for one in ports if one.network_id == network.id]
        if not floating_ips and not attached:
            raise NotFound(f"The server {server.name} has no LAN address.")
        if attached and len(ports) == 1:
            raise Conflict(f"The LAN is the only network of {server.name}. Attach another network first.")
        for row in floating_ips:
            floating.release(row)
        if attached:
            server_actions.begin_task(DETACH.name, DETACH, server.uuid, caller.context, {"port_id": attached[0].id})
        return server_firewall.revoke(server.uuid, server.project_id, RULE_PURPOSE)

    _notify(caller, server_id, caller.store.write(transaction))


def _notify(caller: Caller, server_id: str, network_ids: list[str]) -> None:
    notify_hosts(caller, sorted(set(network_ids)))
    caller.services.guests.update_metadata(server_id)


def required(project_id: str) -> lan.Lan:
    if (found := lan.find(project_id)) is None:
        raise NotFound(NOT_SET_UP)
    return found


def _changeable(caller: Caller, server_id: str) -> InstanceRow:
    server = instances.get(server_id, caller.context)
    if server.vm_state != VmState.BUILDING:
        preconditions.check("lan", preconditions.UPDATE_METADATA, server, caller.context)
    return server


def _address(field: str, text: str) -> IPv4Address:
    try:
        return IPv4Address(text)
    except ValueError:
        raise BadRequest(f"{field}: {text!r:.60} is not an IPv4 address such as 192.168.1.200.") from None


def _other_lan(existing: lan.Lan) -> Conflict:
    ranges = ", ".join(one.cidr for one in existing.subnets) or "no subnet"
    return Conflict(
        f"The network {existing.network.name} ({ranges}) is already the LAN. Run `nova0 network lan --rm` first."
    )


def _set_range(
    caller: Caller, existing: lan.Lan | None, first: IPv4Address, last: IPv4Address, given: IPv4Network | None
) -> None:
    pools = [{"start": str(first), "end": str(last)}]
    if existing is None:
        cidr = lan.subnet_of_range(first, last, given)
        network = networks.insert(caller, networks.NetworkSpec(name=lan.NAME, external=True, is_default=True))
        _add_subnet(caller, network, lan.NAME, str(cidr), pools)
        return
    subnet = next((one for one in existing.subnets if addresses.holds(one.cidr, str(first))), None)
    if subnet is None or existing.uses_dhcp or (given and str(given) != subnet.cidr):
        raise _other_lan(existing)
    addresses.check_pools(lan.subnet_of_range(first, last, IPv4Network(subnet.cidr)), subnet.gateway_ip, pools)
    SubnetRow.change({"id": subnet.id}, allocation_pools=pools, revision=subnet.revision + 1)


def _create_bridged(caller: Caller, given: IPv4Network | None) -> None:
    physical, cidr = lan.physical_network(), given or next(iter(lan.host_ranges()), None)
    if cidr is None:
        raise BadRequest("cidr: the hosts report no IPv4 network. Specify the LAN's subnet.")
    spec = networks.NetworkSpec(name=lan.NAME, shared=True, network_type="flat", physical_network=physical)
    network = networks.insert(caller, spec)
    _add_subnet(caller, network, "waiting-for-dhcp", lan.PLACEHOLDER_CIDR, None)
    _add_subnet(caller, network, lan.NAME, str(cidr), [])


def _add_subnet(caller: Caller, network: NetworkRow, name: str, cidr: str, pools: list[addresses.Pool] | None) -> None:
    """Add a subnet without a gateway, because the hosts' routes or the LAN's DHCP server provide one."""
    spec = subnets.SubnetSpec(
        network_id=network.id, name=name, cidr=cidr, gateway_ip=None, enable_dhcp=False, allocation_pools=pools
    )
    subnets.insert(caller, spec)


def add_floating_ip(
    caller: Caller, ports: list[PortRow], network: NetworkRow, liveness: Liveness
) -> tuple[PortRow, str]:
    """Return the port that has a floating IP on the network, and that address. Allocate one if there is none."""
    for port in ports:
        for row in FloatingIpRow.where("port_id = ? AND network_id = ?", port.id, network.id):
            return port, row.address
    candidates = ((one, held) for one in ports for held in router_ports.held_by(one.id) if held.interface.version == 4)
    if (chosen := next(candidates, None)) is None:
        raise Conflict("The server has no IPv4 address. Attach a network first.")
    port, held = chosen
    try:
        ensure_router(caller, port, SubnetRow.known("id", held.subnet_id), network, liveness)
        quotas.check(resources.FLOATING_IP, port.project_id)
        row = floating.make(network.id, None, None, project_id=port.project_id, description=floating.AUTOMATIC)
    except Conflict as error:
        if error.kind != "IpAddressGenerationFailure":
            raise
        raise Conflict("All LAN addresses are in use. An administrator can extend `nova0 network lan`.") from None
    floating.associate(row, port, held.ip)
    row.save()
    return port, row.address


def ensure_router(caller: Caller, port: PortRow, subnet: SubnetRow, network: NetworkRow, liveness: Liveness) -> None:
    """Route the port's subnet to the LAN. A router that already serves the subnet is never changed."""
    attached = [RouterRow.known("id", one.router_id) for one in InterfaceRow.where("network_id = ?", port.network_id)]
    serving = [one for one in attached if subnet.id in {held.subnet_id for held in router_ports.held_inside(one.id)}]
    if any(one.external_network_id == network.id for one in serving):
        return
    if serving:
        raise Conflict(f"The router {serving[0].name or serving[0].id} needs {network.name} as its external gateway.")
    owner = NetworkRow.known("id", port.network_id).project_id
    if owner != port.project_id and not caller.context.is_admin:
        raise Conflict("The server's network belongs to another project, which must connect it to the LAN first.")
    own = "project_id = ? AND external_network_id = ? AND name = ? ORDER BY created_at"
    router = next(iter(RouterRow.where(own, owner, network.id, lan.NAME)), None)
    if router is None:
        gateway = routers.Gateway(network_id=network.id)
        spec = routers.RouterSpec(name=lan.NAME, project_id=owner, gateway=gateway)
        router = routers.insert(caller, spec, liveness)
    quotas.check(resources.PORT, owner)
    routing.add_subnet(router, subnet)
    routing.saved(router)
