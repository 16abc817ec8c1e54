"""Balances the load of servers in one step, for the command line and the web UI."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeVar

from nova0.controller.balancer import addresses, certificates, service
from nova0.controller.balancer import ports as balancer_ports
from nova0.controller.balancer.change import Change
from nova0.controller.balancer.kinds import BALANCER, LISTENER, MEMBER, MONITOR, POOL
from nova0.controller.balancer.settings import Values
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import Part, Tree, find
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import FixedAddressRow, PortRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.network import server_firewall, server_ports
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.router_ports import Held, held_in_family
from nova0.controller.network.service import lan
from nova0.controller.servers import instances

T = TypeVar("T")
HTTPS, _CERTIFICATE = "TERMINATED_HTTPS", "default_tls_container_ref"
_PORT_TAG = "member_port="  # This tag lets an empty pool remember the port of its members.
_TRANSPORTS = {"UDP": "udp", "UDP-CONNECT": "udp", "PING": "icmp"}
_NO_HTTPS = "A certificate needs an HTTPS port, such as 443/https."
_CHECK = {"delay": 3, "timeout": 3, "max_retries": 1, "max_retries_down": 2}


class Forward(NamedTuple):
    protocol: str
    port: int
    member_port: int


class _Target(NamedTuple):
    server: InstanceRow
    port: PortRow
    address: Held


@service_call("load-balancer POST /lbaas/overviews", needs="member", resource="load_balancer")
def create(
    caller: Caller,
    name: str,
    server_ids: Sequence[str],
    forwards: Sequence[Forward],
    format: service.Format[T],
    *,
    on_lan: bool = False,
    check_path: str = "",
    certificate_ref: str = "",
) -> T:
    """Create a load balancer on the first server's subnet, and let it through the servers' firewalls."""
    sealed = certificates.read(caller, {_CERTIFICATE: certificate_ref})

    def transaction(caller: Caller) -> T:
        if any(one.settings["name"] == name for one in BalancerRow.where("project_id = ?", caller.project_id)):
            raise Conflict(f"The load balancer {name} already exists. Choose another name.")
        subnet_id = _target(caller, caller.project_id, server_ids[0], "").address.subnet_id
        change = service.insert(caller, {"name": name, "vip_subnet_id": subnet_id})
        row = change.tree.row
        _add_and_commit(change, server_ids, _add_listeners(change, forwards, check_path, certificate_ref), sealed)
        if on_lan:
            found = lan.required(row.project_id)
            if found.uses_dhcp:
                raise BadRequest(addresses.NO_DHCP)
            port = PortRow.known("id", row.vip_port_id)
            lan.add_floating_ip(caller, [port], found.network, Liveness.of(caller.services.hosts))
        return format(change.tree, row)

    return caller.atomic(transaction)


@service_call("load-balancer PUT /lbaas/overviews/{id}", needs="member", resource="load_balancer")
def change_members(caller: Caller, id: str, add: Sequence[str], remove: Sequence[str], format: service.Format[T]) -> T:
    """Add servers to all pools, and remove servers or single members."""

    def transaction(caller: Caller) -> T:
        change = Change(caller, tree := find(caller, BALANCER, id))
        ports = _member_ports(tree) if add else {}
        servers = {one.id: server_of(tree, one) for one in tree.all(MEMBER)}
        if unknown := set(remove) - {*servers, *servers.values()}:
            raise NotFound(f"{min(unknown)} is not a member of the load balancer.")
        for member_id, server_id in servers.items():
            if member_id in remove or server_id in remove:
                change.remove(tree.parts[member_id])
        _add_and_commit(change, add, ports)
        return format(tree, tree.row)

    return caller.atomic(transaction)


@service_call("load-balancer PUT /lbaas/overviews/{id}/ports", needs="member", resource="load_balancer")
def change_ports(
    caller: Caller,
    id: str,
    add: Sequence[Forward],
    remove: Sequence[str],
    format: service.Format[T],
    *,
    check_path: str = "",
    certificate_ref: str = "",
) -> T:
    """Remove listeners, and add ports for all members. Without new ports, a certificate replaces the current ones."""
    caller.store.read(lambda: find(caller, BALANCER, id))  # Check the owner before any secret.
    sealed = certificates.read(caller, {_CERTIFICATE: certificate_ref})

    def transaction(caller: Caller) -> T:
        change = Change(caller, tree := find(caller, BALANCER, id))
        members = _common_members(tree) if add else []
        _remove_listeners(change, set(remove))
        ports = _add_listeners(change, add, check_path, certificate_ref if add else "")
        if remove and not tree.all(LISTENER):
            raise Conflict("The last port cannot be removed. Add another port, or delete the load balancer.")
        if certificate_ref and not add:
            if not (listeners := [one for one in tree.all(LISTENER) if one.settings["protocol"] == HTTPS]):
                raise BadRequest(_NO_HTTPS)
            for listener in listeners:
                change.update(listener, {_CERTIFICATE: certificate_ref})
        added = [
            change.add(MEMBER, tree.parts[pool_id], values | {"protocol_port": port})
            for pool_id, port in ports.items()
            for values in members
        ]
        _commit(change, [(port, one) for one in added if (port := _server_port(tree, one))], sealed)
        return format(tree, tree.row)

    return caller.atomic(transaction)


def server_of(tree: Tree, member: Part) -> str | None:
    """Return the ID of the project's server that has a member's address. Call this inside a transaction."""
    return str(port.device_id) if (port := _server_port(tree, member)) else None


def _server_port(tree: Tree, member: Part) -> PortRow | None:
    subnet_id = member.settings["subnet_id"] or tree.row.settings["vip_subnet_id"]
    for held in FixedAddressRow.where("subnet_id = ? AND ip_address = ?", subnet_id, member.settings["address"]):
        port = PortRow.known("id", held.port_id)
        if port.project_id == tree.row.project_id and port.server_id:
            return port
    return None


def _add_listeners(
    change: Change, forwards: Sequence[Forward], check_path: str, certificate_ref: str
) -> dict[str, int | str]:
    """Add listeners with empty pools, and return the port that a member gets in each new pool."""
    if check_path and all(one.protocol == "UDP" for one in forwards):
        raise BadRequest("check_path needs a TCP or HTTP port.")
    if certificate_ref and all(one.protocol != HTTPS for one in forwards):
        raise BadRequest(_NO_HTTPS)
    row, ports = change.tree.row, dict[str, int | str]()
    for forward in forwards:
        common = {"name": f"{row.settings['name'] or row.id:.240}-{forward.port}", "protocol": forward.protocol}
        check = {"type": "HTTP", "url_path": check_path} if check_path else {"type": "TCP"}
        monitor = _CHECK | ({"type": "UDP-CONNECT"} if forward.protocol == "UDP" else check)
        tags = [f"{_PORT_TAG}{forward.member_port}"]
        pool = common | {"lb_algorithm": "ROUND_ROBIN", "healthmonitor": monitor, "tags": tags}
        listener: Values = common | {"protocol_port": forward.port, "default_pool": pool}
        if forward.protocol == HTTPS:
            pool["protocol"], listener[_CERTIFICATE] = "HTTP", certificate_ref or None
            listener["insert_headers"] = {"X-Forwarded-For": "true", "X-Forwarded-Proto": "true"}
        ports[change.add(LISTENER, row, listener).settings["default_pool_id"]] = forward.member_port
    return ports


def _remove_listeners(change: Change, ids: set[str]) -> None:
    """Remove listeners with the pools that no other listener uses."""
    tree = change.tree
    if unknown := ids - {one.id for one in tree.all(LISTENER)}:
        raise NotFound(f"{min(unknown)} is not a listener of the load balancer.")
    pools = {pool for id in ids for pool in tree.pool_ids(tree.parts[id])}
    for id in ids:
        change.remove(tree.parts[id])
    for id in pools.difference(*map(tree.pool_ids, tree.all(LISTENER))):
        change.remove(tree.parts[id])


def _common_members(tree: Tree) -> list[Values]:
    """Return the members for a new pool, without their ports. Raise Conflict if the existing pools differ."""
    pools = [{one.settings["address"]: one.settings for one in tree.children(pool, MEMBER)} for pool in tree.all(POOL)]
    if any(pool.keys() != pools[0].keys() for pool in pools):
        raise Conflict("The pools have different members. Use `openstack loadbalancer listener create`.")
    copied = ("name", "address", "subnet_id", "weight", "backup", "admin_state_up")
    return [{key: one[key] for key in copied} for pool in pools[:1] for one in pool.values()]


def _member_ports(tree: Tree) -> dict[str, int | str]:
    """Return the port that a new member gets in each pool."""
    found = {}
    for pool in tree.all(POOL):
        tagged = {one.removeprefix(_PORT_TAG) for one in pool.settings["tags"] if one.startswith(_PORT_TAG)}
        ports = {one.settings["protocol_port"] for one in tree.children(pool, MEMBER)} or tagged
        if len(ports) != 1:
            raise Conflict(f"Pool {pool.id} has no single member port. Use `openstack loadbalancer member create`.")
        found[pool.id] = ports.pop()
    if not found:
        raise Conflict("The load balancer has no pool. Create one with `openstack loadbalancer pool create`.")
    return found


def _target(caller: Caller, project_id: str, server_id: str, preferred_subnet: str) -> _Target:
    server = instances.get(server_id, caller.context)
    if server.project_id != project_id:
        raise BadRequest(f"The server {server.name} belongs to another project.")
    found = [
        _Target(server, port, one) for port in server_ports.rows_of(server.uuid) for one in held_in_family(port.id, 4)
    ]
    if not found:
        raise Conflict(f"The server {server.name} has no IPv4 address. Wait until it runs, or attach a network.")
    return min(found, key=lambda one: one.address.subnet_id != preferred_subnet)


def _add_and_commit(
    change: Change, server_ids: Sequence[str], ports: dict[str, int | str], sealed: certificates.Sealed | None = None
) -> None:
    caller, tree, row = change.caller, change.tree, change.tree.row
    added = []
    for server_id in dict.fromkeys(server_ids):
        server, port, address = _target(caller, row.project_id, server_id, row.settings["vip_subnet_id"])
        values = {"name": server.name, "address": address.ip, "subnet_id": address.subnet_id}
        added += [
            (port, change.add(MEMBER, tree.parts[id], values | {"protocol_port": one})) for id, one in ports.items()
        ]
    _commit(change, added, sealed)


def _commit(change: Change, added: list[tuple[PortRow, Part]], sealed: certificates.Sealed | None) -> None:
    """Commit a change, and open the firewalls of the new members, which have these ports."""
    tree, row = change.tree, change.tree.row
    change.commit(sealed)
    sources = {one.subnet_id: one.ip for one in addresses.own_addresses(row)}
    for port, member in added:
        if port.port_security_enabled:
            current = PortRow.known("id", port.id)  # The commit may have deleted the server's own security group.
            _open_firewall(
                tree, member, current, sources[member.settings["subnet_id"] or row.settings["vip_subnet_id"]]
            )
    change.caller.services.guests.update_metadata(*dict.fromkeys(port.device_id for port, _ in added))


def _open_firewall(tree: Tree, member: Part, port: PortRow, source: str) -> None:
    """Admit the load balancer's traffic and health checks to a member."""
    pool, number = tree.parts[member.parent_id], member.settings["protocol_port"]
    kinds = [pool.settings["protocol"], *(one.settings["type"] for one in tree.children(pool, MONITOR))]
    for protocol in {_TRANSPORTS.get(one, "tcp") for one in kinds}:
        rule = {"direction": "ingress", "protocol": protocol, "remote_ip_prefix": f"{source}/32"}
        numbers = {} if protocol == "icmp" else {"port_range_min": number, "port_range_max": number}
        balancer_ports.announce(server_firewall.allow(port, addresses.firewall_purpose(member), **rule, **numbers))
