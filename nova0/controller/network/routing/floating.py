"""Floating addresses and their port forwardings, refused in Neutron's words. Inside a store closure."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.db.base_table import new_id, placeholders
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.network_tables import PortBindingRow, PortRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network import port_owners, published_names
from nova0.controller.network.routing import candidates, changes, router_ports
from nova0.controller.network.routing.router_ports import Held
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow

MOST_BEHIND = 4096  # floating addresses and forwardings of one router: its view travels whole
AUTOMATIC = "LAN address, released with its server"  # A floating IP with this description is never left unused.
_LEADING = (  # one statement: every boot asks
    'SELECT "id" FROM "floating_ip" WHERE "port_id" IN {0} '
    'UNION SELECT "floating_ip_id" FROM "port_forwarding" WHERE "port_id" IN {0}'
)
_BEHIND = (
    'SELECT COALESCE("port_forwarding"."fixed_ip", "floating_ip"."fixed_ip") FROM "floating_ip" '
    'LEFT JOIN "port_forwarding" ON "floating_ip_id" = "floating_ip"."id" WHERE "router_id" = ?'
)
_ROUTERS = (
    'SELECT "router"."id", "ip_address" FROM "router_interface" JOIN "router" ON "router"."id" = "router_id" '
    'JOIN "fixed_address" ON "fixed_address"."port_id" = "router_interface"."port_id" '
    'WHERE "network_id" = ? AND "subnet_id" = ? AND "external_network_id" = ? '
    'AND EXISTS (SELECT 1 FROM "fixed_address" "own" JOIN "subnet" "outer" ON "outer"."id" = "own"."subnet_id" '
    'WHERE "own"."port_id" = "gateway_port_id" AND "outer"."ip_version" = 4) '
    'ORDER BY "created_at", "router"."id"'
)
_OF_SERVER = (
    'SELECT "address" FROM "port" JOIN "floating_ip" ON "port_id" = "port"."id" '
    'WHERE "device_id" = ? AND substr("device_owner", 1, 8) = \'compute:\' ORDER BY "position", "address" LIMIT 1'
)
_PLACES = (
    'SELECT "floating_ip"."port_id", "floating_ip"."host", "port_binding"."host" FROM "floating_ip" '
    'LEFT JOIN "port_binding" ON "port_binding"."port_id" = "floating_ip"."port_id" AND "active" WHERE "network_id" = ?'
)


def make(network_id: str, subnet_id: str | None, wanted: str | None, **values: Any) -> FloatingIpRow:
    """One that leads nowhere yet. ApiError 400, 409."""
    id = new_id()
    port = router_ports.make(network_id, router_ports.FLOATING, id)
    address = router_ports.give_ipv4(port, subnet_id, wanted)
    published_names.changed(values["project_id"])
    return FloatingIpRow.create(id=id, network_id=network_id, address=address, own_port_id=port.id, **values)


def remove(row: FloatingIpRow) -> None:
    """Delete a floating IP. Raises Conflict while it has port forwardings."""
    _refuse_with_forwardings(row)
    router_ports.remove(row.own_port_id)
    row.delete_instance()
    published_names.changed(row.project_id)
    changes.translation_changed(row.router_id)


def release(row: FloatingIpRow) -> None:
    """Take a floating IP from its port, and delete it if it was allocated automatically."""
    if row.description == AUTOMATIC:
        remove(row)
    else:
        disassociate(row)
        changes.save(row)


def _refuse_with_forwardings(row: FloatingIpRow) -> None:
    if forwardings_of(row.id):
        raise errors.Conflict(f"Floating IP {row.id} in use by Port Forwarding resources.", "FipInUseByPortForwarding")


def associate(row: FloatingIpRow, port: PortRow, fixed_ip: str | None) -> None:
    """To that address of a port, or to its only one, from wherever it led. The caller saves it. ApiError 400, 404,
    409."""
    _refuse_with_forwardings(row)
    held = _target(row, port, fixed_ip)
    if (row.port_id, row.fixed_ip) == (port.id, held.ip):
        return
    if ForwardingRow.where("port_id = ? LIMIT 1", port.id):
        message = f"Cannot associate floating IP to port {port.id} because it already has a Port Forwarding binding."
        raise errors.Conflict(message, "PortHasPortForwarding")
    if FloatingIpRow.where("port_id = ? AND fixed_ip = ? AND network_id = ?", port.id, held.ip, row.network_id):
        raise errors.Conflict(
            f"Cannot associate floating IP {row.address} ({row.id}) with port {port.id} using fixed IP {held.ip}, as "
            f"that fixed IP already has a floating IP on external network {row.network_id}.",
            "FloatingIPPortAlreadyAssociated",
        )
    _lead(row, _router(row, port, held), port.id, held.ip)


def disassociate(row: FloatingIpRow) -> None:
    """The caller saves it."""
    if row.port_id:
        _lead(row, None, None, None)


def _lead(row: FloatingIpRow, router_id: str | None, port_id: str | None, fixed_ip: str | None) -> None:
    changes.translation_changed(row.router_id, router_id)
    if port_id != row.port_id:
        published_names.changed(row.project_id)
    row.router_id, row.port_id, row.fixed_ip = router_id, port_id, fixed_ip
    row.host, row.generation = _host(row), changes.next_generation()


def _host(row: FloatingIpRow) -> str | None:
    for binding in PortBindingRow.where("port_id = ? AND active", row.port_id):
        return next(iter(candidates.hosts_on(row.network_id, HostRow.host == binding.host)), None)
    return None


def _target(row: FloatingIpRow, port: PortRow, fixed_ip: str | None) -> Held:
    held = [one for one in router_ports.held_by(port.id) if one.interface.version == 4 and fixed_ip in (None, one.ip)]
    if port.project_id != row.project_id:
        why = f"is associated with a different tenant than Floating IP {row.id} and therefore cannot be bound"
    elif port.device_owner in (router_ports.GATEWAY, router_ports.FLOATING):
        why = f"has device owner {port.device_owner} and cannot have a floating IP"
    elif not held:
        why = f"does not have {fixed_ip} as an IPv4 fixed_ip_address" if fixed_ip else "has no fixed IPv4 addresses"
    elif len(held) > 1 and port.device_owner not in port_owners.appliances():
        why = "has multiple fixed IPv4 addresses. Must provide a specific IPv4 address when assigning a floating IP"
    else:
        return held[0]
    raise errors.BadRequest(f"Bad floatingip request: Port {port.id} {why}.")


def _router(row: FloatingIpRow, port: PortRow, held: Held) -> str:
    """Between the two networks; of several the subnet's gateway, by which the guest answers."""
    found = list(DATABASE.rows(_ROUTERS, (port.network_id, held.subnet_id, row.network_id)))
    if not found:
        raise errors.NotFound(
            f"External network {row.network_id} is not reachable from subnet {held.subnet_id}. Therefore, cannot "
            f"associate Port {port.id} with a Floating IP.",
            "ExternalGatewayForFloatingIPNotFound",
        )
    router_id: str = min(found, key=lambda one: one[1] != held.gateway)[0]
    if len(fixed_behind(router_id)) >= MOST_BEHIND:
        message = f"Router {router_id} already has the maximum of {MOST_BEHIND} floating IPs and port forwardings."
        raise errors.Conflict(message, "OverQuota")
    return router_id


def fixed_behind(router_id: str) -> list[str]:
    """The fixed address of each floating address and each forwarding of a router."""
    return [fixed for (fixed,) in DATABASE.rows(_BEHIND, (router_id,))]


def forwardings_of(floating_ip_id: str) -> list[ForwardingRow]:
    """By their outer ports."""
    return ForwardingRow.where("floating_ip_id = ? ORDER BY external_port, protocol", floating_ip_id)


def forward(row: FloatingIpRow, port: PortRow, fixed_ip: str, **values: Any) -> ForwardingRow:
    """`values`: the other columns of a new forwarding. ApiError 400, 404, 409."""
    if row.port_id:
        message = f"Floating IP {row.id} is associated with port {row.port_id} and cannot have port forwardings."
        raise errors.Conflict(message, "FloatingIPPortAlreadyAssociated")
    held = _target(row, port, fixed_ip)
    if FloatingIpRow.where("port_id = ? LIMIT 1", port.id):
        message = f"Cannot create port forwarding to floating IP {row.address}: port {port.id} has a floating IP."
        raise errors.Conflict(message, "PortHasBindingFloatingIP")
    router_id = _router(row, port, held)
    if row.router_id not in (None, router_id):
        message = f"Bad port_forwarding request: Floating IP {row.id} forwards through another router, {row.router_id}."
        raise errors.BadRequest(message)
    outer = "protocol = ? AND floating_ip_id = ? AND external_port = ?"
    inner = "protocol = ? AND port_id = ? AND fixed_ip = ? AND internal_port = ?"
    if ForwardingRow.where(outer, values["protocol"], row.id, values["external_port"]) or ForwardingRow.where(
        inner, values["protocol"], port.id, held.ip, values["internal_port"]
    ):
        raise errors.BadRequest(
            "Bad port_forwarding request: A duplicate port forwarding entry with same attributes already exists."
        )
    _lead(row, router_id, None, None)
    changes.save(row)
    return ForwardingRow.create(
        floating_ip_id=row.id, project_id=row.project_id, port_id=port.id, fixed_ip=held.ip, **values
    )


def stop_forwarding(row: FloatingIpRow, forwarding: ForwardingRow) -> None:
    """With its last forwarding the address leaves the router."""
    forwarding.delete_instance()
    _lead(row, row.router_id if forwardings_of(row.id) else None, None, None)
    changes.save(row)


def of_server(instance_uuid: str) -> str:
    """The floating address of the first of its ports that has one; "" without."""
    return next((address for (address,) in DATABASE.rows(_OF_SERVER, (instance_uuid,))), "")


def leading_to(port_ids: list[str]) -> list[FloatingIpRow]:
    """Those that are associated with one of these ports, or forward to it."""
    found = DATABASE.rows(_LEADING.format(placeholders(len(port_ids))), port_ids * 2) if port_ids else ()
    return [FloatingIpRow.known("id", id) for (id,) in list(found)]


def check_targets(port_id: str) -> None:
    """Raise BadRequest if the port has lost an address that a floating IP or a port forwarding leads to."""
    for row in leading_to([port_id]):
        targets = [(one.port_id, one.fixed_ip) for one in forwardings_of(row.id)]
        for target, fixed_ip in [*targets, (row.port_id, row.fixed_ip)]:
            if target == port_id and not _has(port_id, fixed_ip):
                raise errors.BadRequest(
                    f"fixed_ips: floating IP {row.address} maps to {fixed_ip} of port {port_id}. Disassociate it or "
                    "delete its port forwarding first."
                )


def follow(port_ids: list[str]) -> None:
    """These ports have gone, lost addresses, or are active elsewhere: what leads to them is set free, or moves."""
    for row in leading_to(port_ids):
        for forwarding in forwardings_of(row.id):
            if forwarding.port_id in port_ids and not _has(forwarding.port_id, forwarding.fixed_ip):
                stop_forwarding(row, forwarding)
        if row.port_id and not _has(row.port_id, row.fixed_ip):
            release(row)
        elif row.host != _host(row):
            _lead(row, row.router_id, row.port_id, row.fixed_ip)
            row.save()


def _has(port_id: str, fixed_ip: str | None) -> bool:
    return any(one.ip == fixed_ip for one in router_ports.held_by(port_id))


def misplaced(network_id: str, on: set[str]) -> list[str]:
    """Ports to `follow`, for their hosts have joined or left an external network. `on`: the hosts on it now."""
    places = DATABASE.rows(_PLACES, (network_id,))
    return [port_id for port_id, host, active in places if host != (active if active in on else None)]
