"""Routers as hosts need them. Inside a store closure."""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from ipaddress import IPv4Network
from itertools import groupby

from nova0.controller.db.network_tables import PortRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import fitting, host_records
from nova0.controller.network import restrictions
from nova0.controller.network.routing import changes, reachability, router_ports
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.objects import fields
from nova0.objects.network.routers import (
    Candidate,
    ExternalGateway,
    FloatingAddress,
    Ipv6Gateway,
    PortForwarding,
    RouterView,
    RouterViews,
)
from nova0.objects.network.topology import Route, RouterPort

PAGE = 2000  # ports, routes, floating addresses and forwardings, after which a page takes no further router
EACH = 20  # what a router costs beside these
# Hosts elect a router's holder by ARP. For an IPv6-only gateway, they compete for one of these reserved addresses.
ELECTION_ADDRESSES = IPv4Network("240.0.0.0/5")
_INTERFACES = (
    'SELECT "port"."id", "router_id", "port"."network_id", "mac_address", "ip_address", "cidr" '
    'FROM "router_interface" JOIN "router" ON "router"."id" = "router_id" AND "router"."admin_state_up" '
    'JOIN "port" ON "port"."id" = "router_interface"."port_id" '
    'JOIN "fixed_address" ON "fixed_address"."port_id" = "port"."id" JOIN "subnet" ON "subnet"."id" = "subnet_id" '
    'WHERE "router_interface"."{}" = ? ORDER BY "port"."id", "fixed_address"."id"'
)
_FORWARDINGS = (
    'SELECT "address", "protocol", "external_port", "port_forwarding"."fixed_ip", "internal_port" FROM "floating_ip" '
    'JOIN "port_forwarding" ON "floating_ip_id" = "floating_ip"."id" WHERE "router_id" = ? ORDER BY 1, 2, 3'
)
_MOVABLE = (
    'SELECT 1 FROM "port" JOIN "port_binding" ON "port_id" = "id" WHERE "network_id" = ? '
    'AND (NOT "port_security_enabled" OR "allowed_address_pairs" != \'[]\') LIMIT 1'
)


def page_for(host: str, after: str | None) -> RouterViews:
    """The routers that `host` must run, by id from `after` on. One that it would refuse is left out."""
    routers: list[RouterView] = []
    left = PAGE
    for router_id in reachability.routers_of(host, after or ""):
        if left <= 0:
            return RouterViews(routers=tuple(routers), after=routers[-1].id)
        for one in fitting.each("router", [router_id], str, view):
            routers.append(one)
            left -= EACH + len(one.ports) + len(one.routes) + len(one.floating) + len(one.forwardings)
            left -= sum(len(table.routes) for table in one.route_tables)
    return RouterViews(routers=tuple(routers))


def view(router_id: str) -> RouterView:
    """Of one that exists."""
    row = RouterRow.known("id", router_id)
    floating = FloatingIpRow.where("router_id = ? AND port_id IS NOT NULL ORDER BY address", row.id)
    ports = _interfaces("router_id", row.id)
    return RouterView(
        id=row.id,
        name=fields.name(row.name),
        generation=row.generation,
        vni=row.vni,
        ports=ports,
        route_tables=restrictions.of([port.network_id for port in ports], row.id).route_tables,
        routes=tuple(Route(**route) for route in row.routes),
        gateway=_gateway(row) if row.gateway_port_id else None,
        floating=tuple(
            FloatingAddress(address=one.address, fixed=str(one.fixed_ip), host=one.host, generation=one.generation)
            for one in floating
        ),
        forwardings=tuple(
            PortForwarding(address=address, protocol=protocol, port=port, fixed=fixed, fixed_port=fixed_port)
            for address, protocol, port, fixed, fixed_port in DATABASE.rows(_FORWARDINGS, (row.id,))
        ),
    )


def _gateway(row: RouterRow) -> ExternalGateway | None:
    """None while it has no address."""
    by_version = {one.interface.version: one for one in router_ports.held_by(row.gateway_port_id)}
    if not by_version:
        return None
    held = by_version.get(4)
    placeholder = ELECTION_ADDRESSES[zlib.crc32(row.id.encode()) % ELECTION_ADDRESSES.num_addresses]
    hosts = changes.candidates_of(row.id)
    tunnels = host_records.tunnel_addresses(hosts)
    return ExternalGateway(
        address=held.ip if held else str(placeholder),
        ranges=tuple(subnet.cidr for subnet in router_ports.ipv4_subnets(str(row.external_network_id))),
        nexthop=held.gateway if held else None,
        snat=row.enable_snat and held is not None,
        ipv6=_ipv6_gateway(row, by_version[6]) if 6 in by_version else None,
        on_link=row.on_link,
        candidates=tuple(Candidate(host=host, tunnel_address=tunnels.get(host, "")) for host in hosts),
    )


def _ipv6_gateway(row: RouterRow, held: router_ports.Held) -> Ipv6Gateway:
    return Ipv6Gateway(
        address=str(held.interface),
        mac=PortRow.known("id", held.port_id).mac_address,
        nexthop=held.gateway,
        snat=row.enable_snat,
        host_addresses=tuple(sorted({str(ip) for ips in host_records.ipv6_addresses().values() for ip in ips})),
    )


def _interfaces(column: str, value: str) -> tuple[RouterPort, ...]:
    rows = DATABASE.rows(_INTERFACES.format(column), (value,))
    return tuple(
        RouterPort(id=id, router_id=router_id, network_id=network_id, mac=mac, addresses=_with_lengths(same))
        for (id, router_id, network_id, mac), same in groupby(rows, lambda row: row[:4])
    )


def _with_lengths(rows: Iterable[tuple[str, ...]]) -> tuple[str, ...]:
    return tuple(f"{ip}/{cidr.rpartition('/')[2]}" for *_, ip, cidr in rows)


def of_network(network_id: str) -> tuple[tuple[RouterPort, ...], tuple[str, ...]]:
    """`router_ports` and `routing_hosts` of its view; the latter only where an address can move between its ports."""
    ports = tuple(fitting.each("port", _interfaces("network_id", network_id), lambda one: one.id, lambda one: one))
    if not (ports and list(DATABASE.rows(_MOVABLE, (network_id,)))):
        return ports, ()
    return ports, tuple(sorted(set(host_records.tunnel_addresses(reachability.hosts_of(network_id)).values())))
