"""What iproute2 has to do so that a router is on this host as its view says.

Inside its namespace are a leg on each network and, with an external gateway, two ways out: `up`, a pair to the host,
and `transit`, a tunnel between all hosts that run the router. On that the holder of its external address has
HOLDER, so the others find it by ARP, and again when it is another.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from nova0.host.network import links
from nova0.host.network.firewall.namespaces import BY_UPLINK
from nova0.host.network.firewall.packets import VXLAN_PORT
from nova0.host.network.gateway import Pair
from nova0.host.network.routers import ipv6
from nova0.objects.fields import reachable
from nova0.objects.network.routers import Ipv6Gateway, RouterView
from nova0.objects.network.topology import NetworkView, RouterPort, link_local

HOLDER, OTHER = "169.254.128.1", "169.254.128.2"
PROTOCOL = "110"  # of our routes and rules, by which they are found again
TABLES_FROM, PRIORITY = 0x6E300000, 32000  # of routing tables and their rules on the host
TRANSIT_SETTINGS = {  # who has HOLDER is asked again within two seconds, and of all
    "ipv4/neigh/transit/base_reachable_time_ms": 1000,
    "ipv4/neigh/transit/delay_first_probe_time": 1,
    "ipv4/neigh/transit/retrans_time_ms": 300,
    "ipv4/neigh/transit/ucast_solicit": 1,
    "ipv4/neigh/transit/mcast_resolicit": 3,
}
TRANSIT_SETTINGS |= {name.replace("ipv4", "ipv6"): value for name, value in TRANSIT_SETTINGS.items()}


class Route(NamedTuple):
    """Without a device it ends the search in its table."""

    table: str
    to: str
    via: str = ""
    device: str = ""
    source: str = ""

    def line(self, verb: str) -> str:
        how = "".join(f" {word} {value}" for word, value in zip(("via", "dev", "src"), self[2:], strict=True) if value)
        return f"route {verb} {'' if self.device else 'throw '}{self.to}{how} table {self.table} proto {PROTOCOL}"


class Lan(NamedTuple):
    """Where the host is on an external network: its device, and its address with the length of the prefix."""

    device: str
    own: ipaddress.IPv4Interface


@dataclass(frozen=True)
class Placed:
    """A router and its place on this host. `legs`: its ports whose networks are carried. `pair`: its uplink, where it
    has one. `held`: the external addresses that this host answers for."""

    view: RouterView
    legs: tuple[tuple[RouterPort, NetworkView], ...]
    pair: Pair | None
    lan: Lan | None
    held: frozenset[str]

    @property
    def holds(self) -> bool:
        return self.view.gateway is not None and self.view.gateway.address in self.held

    @property
    def gateway6(self) -> Ipv6Gateway | None:
        """Return the router's IPv6 gateway, if it has one and some host is on the external network."""
        gateway = self.view.gateway
        return gateway.ipv6 if gateway and gateway.on_link else None

    @property
    def has_transit6(self) -> bool:
        """Return whether IPv6 crosses the transit tunnel. Without an IPv6 subnet, its MTU may be too small."""
        return self.gateway6 is not None and any(":" in one for port, _ in self.legs for one in port.addresses)


@dataclass(frozen=True)
class Routing:
    """Our routes and rules in a namespace. `rules`: table -> the device whose packets look there first. `proxied`:
    (address, device) that ARP is answered for."""

    routes: frozenset[Route] = frozenset()
    rules: dict[str, str] = field(default_factory=dict)
    proxied: frozenset[tuple[str, str]] = frozenset()


def routing(host: str, inside: str = "") -> Routing:
    """As the kernel has it. Raises NetworkError."""
    routes = set()
    for one in links.ask(host, "ip", "-N", "-j", "route", "show", "table", "all", "proto", PROTOCOL, inside=inside):
        via = one.get("gateway", "")
        to = ("::/0" if ":" in via else "0.0.0.0/0") if one["dst"] == "default" else one["dst"]
        routes.add(Route(one.get("table", "254"), _range(to), via, one.get("dev", ""), one.get("prefsrc", "")))
    rules = links.ask(host, "ip", "-N", "-d", "-j", "rule", "show", inside=inside)
    ours = {one["table"]: one.get("iif", "") for one in rules if one.get("protocol") == PROTOCOL}
    proxied = [] if inside else links.ask(host, "ip", "-j", "-4", "neigh", "show", "proxy")
    return Routing(frozenset(routes), ours, frozenset((one["dst"], one.get("dev", "")) for one in proxied))


def lan_of(view: RouterView, seen: links.Seen) -> Lan | None:
    """None where the host is not on the router's external network."""
    if view.gateway is None or not view.gateway.on_link:
        return None
    if view.gateway.ipv6 and not view.gateway.ranges:
        subnet = ipaddress.IPv6Interface(view.gateway.ipv6.address).network
        on_it = {one.name for one in seen.others for ip in one.global_ipv6 if ipaddress.ip_interface(ip).ip in subnet}
        return next((lan for lan in lans(seen) if lan.device in on_it), None)
    wanted = [ipaddress.IPv4Network(one, strict=False) for one in view.gateway.ranges]
    return next((lan for lan in lans(seen) if any(lan.own.network.overlaps(one) for one in wanted)), None)


def lans(seen: links.Seen) -> list[Lan]:
    """The machine's own IPv4 addresses on Ethernet."""
    cards = [device for device in seen.others if device.name != "lo" and len(device.mac) == 17]
    found = ((card.name, ipaddress.ip_interface(one)) for card in cards for one in sorted(card.addresses))
    return [Lan(name, own) for name, own in found if isinstance(own, ipaddress.IPv4Interface) and not own.is_link_local]


class Devices:
    def __init__(self, host: str, cluster_id: str, tunnel_address: str) -> None:
        self.host, self.cluster_id, self.tunnel_address = host, cluster_id, tunnel_address

    def peers(self, view: RouterView) -> set[str]:
        """Tunnel addresses of the other hosts that may hold its address."""
        ends = {one.tunnel_address for one in view.gateway.candidates} if view.gateway else set()
        return {end for end in ends if end != self.tunnel_address and reachable(end, self.tunnel_address)}

    def lacks(self, placed: Placed, seen: links.Seen, there: links.Seen, inside: str) -> dict[str, list[str]]:
        """Lines about devices and addresses: "before" and "inner" for `ip` in the namespace, "outer" for `ip` on the
        host between the two, "entries" for `bridge` on the host."""
        view, before, outer, entries = placed.view, [], [], []
        inner = links.brought(there.devices.get("lo"), "lo")
        wanted = {port.door for port, _ in placed.legs} | ({view.uplink} if placed.pair else set())
        outer += [f"link del dev {d.name}" for d in seen.devices.values() if d.id == view.id and d.name not in wanted]
        for port, network in placed.legs:
            lines, leg = self._pair(port.door, "router", view.id, port.leg, seen, there, inside)
            lines += links.brought(
                seen.devices[port.door] if leg else None, port.door, mtu=network.mtu, master=network.bridge
            )
            outer += lines
            # unless it speaks here the bridge would forget it, and flood what is for it
            if lines or port.mac.lower() not in seen.bridged.get(port.door, ()):
                entries.append(f"fdb replace {port.mac} dev {port.door} master static sticky")
            addresses = [str(ipaddress.ip_interface(one)) for one in port.addresses]
            addresses += [f"{link_local(port.mac)}/64"] if any(":" in one for one in addresses) else []
            inner += links.brought(leg, port.leg, mtu=network.mtu, mac=port.mac.lower())
            inner += links.addressed(leg, port.leg, dict.fromkeys(addresses, ""))
        if placed.pair:
            lines, up = self._pair(view.uplink, "uplink", view.id, "up", seen, there, inside)
            uplink = seen.devices[view.uplink] if up else None
            outer += lines + links.brought(uplink, view.uplink)
            # by that scope the host's NAT, towards a floating address here, takes another address of the host's
            outer += links.addressed(uplink, view.uplink, {f"{placed.pair.outside}/31": " scope link"})
            inner += links.brought(up, "up") + links.addressed(up, "up", {f"{placed.pair.inside}/31": ""})
        transit = there.devices.get("transit")
        ends = {"id": view.vni, "local": self.tunnel_address}
        if transit and (not self.has_transit(view) or links.differing(ends, transit.settings)):
            before, transit = ["link del dev transit"], None
        if self.has_transit(view):
            how = f"id {view.vni} local {self.tunnel_address} dstport {VXLAN_PORT} ttl 64"
            outer += [] if transit else [f"link add name transit netns {inside} type vxlan {how}"]
            inner += links.brought(transit, "transit", mtu=max((network.mtu for _, network in placed.legs), default=0))
            addresses = [f"{HOLDER if placed.holds else OTHER}/30"]
            addresses += [f"{ipv6.HOLDER if placed.holds else ipv6.OTHER}/64"] if placed.has_transit6 else []
            inner += links.addressed(transit, "transit", dict.fromkeys(addresses, ""))
        parent = seen.every.get(placed.lan.device) if placed.lan and placed.holds else None
        more = ipv6.device_commands(placed.gateway6, parent, there.devices.get(ipv6.DEVICE), inside)
        phases = {"before": before, "outer": outer, "inner": inner, "entries": entries}
        return {phase: commands + more.get(phase, []) for phase, commands in phases.items()}

    def has_transit(self, view: RouterView) -> bool:
        return view.gateway is not None and bool(self.tunnel_address)

    def flooding(self, view: RouterView, inside: str) -> list[str]:
        """Lines for `bridge` in the namespace, so that ARP on `transit` reaches the candidates."""
        if not self.has_transit(view):
            return []
        entries = links.ask(self.host, "bridge", "-j", "fdb", "show", "dev", "transit", inside=inside)
        known = {entry["dst"] for entry in entries if entry["mac"] == links.EVERY_OTHER}
        return links.flooding("transit", known, self.peers(view))

    def routes_inside(self, placed: Placed, known: Routing) -> list[str]:
        """Its networks and static routes come first; then for the rest the uplink, or the holder."""
        legs = [(ipaddress.ip_interface(one), port.leg) for port, _ in placed.legs for one in port.addresses]
        routes = {}
        for route in placed.view.routes:
            to, via = _range(route.destination), ipaddress.ip_address(route.nexthop)
            leg = next((leg for own, leg in legs if via in own.network and _is_a_guests(via, own)), None)
            if leg and (":" in to) == (via.version == 6) and all(to != str(own.network) for own, _ in legs):
                routes[to] = Route("254", to, str(via), leg)
        if placed.gateway6 and placed.holds and placed.gateway6.nexthop:
            routes.setdefault("::/0", Route("254", "::/0", placed.gateway6.nexthop, ipv6.DEVICE))
        elif placed.has_transit6 and not placed.holds and self.has_transit(placed.view):
            routes.setdefault("::/0", Route("254", "::/0", ipv6.HOLDER, "transit"))
        wanted = set(routes.values())
        if placed.pair:
            wanted.add(Route(str(BY_UPLINK), "0.0.0.0/0", placed.pair.outside, "up"))
        if placed.pair and placed.holds:
            wanted.add(Route("253", "0.0.0.0/0", placed.pair.outside, "up"))
        elif self.has_transit(placed.view):
            wanted.add(Route("253", "0.0.0.0/0", HOLDER, "transit"))
        rule = f"rule add priority 32766 fwmark {BY_UPLINK} table {BY_UPLINK} protocol {PROTOCOL}"
        return _routes(known.routes, wanted) + ([] if known.rules else [rule])

    def routes_outside(
        self, view: RouterView, number: int, placed: Placed | None, known: Routing, former: Iterable[str] = ()
    ) -> list[str]:
        """Lines for the host: what it holds is routed to the uplink and answered for, and what comes from there takes
        the external network's gateway. `placed` None: nothing of all that. `former`: addresses that it had, whose
        routes may have gone with its uplink."""
        table, uplink = str(TABLES_FROM + number), view.uplink
        ours = {route for route in known.routes if route.device == uplink or route.table == table}
        wanted: set[Route] = set()
        proxied: set[tuple[str, str]] = set()
        if placed and placed.pair and view.gateway:
            lan, nexthop = placed.lan, view.gateway.nexthop
            source = str(lan.own.ip) if lan else ""
            wanted = {Route("254", f"{ip}/32", placed.pair.inside, uplink, source) for ip in placed.held}
            proxied = {(ip, lan.device) for ip in placed.held} if lan else set()
            if lan and nexthop and ipaddress.ip_address(nexthop) in lan.own.network and nexthop != source:
                wanted |= {Route(table, _range(one)) for one in view.gateway.ranges}
                wanted.add(Route(table, "0.0.0.0/0", nexthop, lan.device))
                wanted.add(Route(table, "169.254.0.0/17"))
        was_ours = {route.to.partition("/")[0] for route in ours} | {*view.external, *former}
        stale = sorted(one for one in known.proxied - proxied if one[0] in was_ours)
        lines = [f"neigh del proxy {ip} dev {device}" for ip, device in stale] + _routes(ours, wanted)
        lines += [f"neigh replace proxy {ip} dev {device}" for ip, device in sorted(proxied - known.proxied)]
        rule, ruled = f"priority {PRIORITY} table {table} protocol {PROTOCOL}", any(r.table == table for r in wanted)
        if table in known.rules and (not ruled or known.rules[table] != uplink):
            lines.append(f"rule del {rule}")
        return lines + ([f"rule add iif {uplink} {rule}"] if ruled and known.rules.get(table) != uplink else [])

    def _pair(
        self, name: str, kind: str, router_id: str, other: str, seen: links.Seen, there: links.Seen, inside: str
    ) -> tuple[list[str], links.Device | None]:
        return links.paired(self.host, name, links.alias(self.cluster_id, kind, router_id), other, seen, there, inside)


def _is_a_guests(
    via: ipaddress.IPv4Address | ipaddress.IPv6Address, own: ipaddress.IPv4Interface | ipaddress.IPv6Interface
) -> bool:
    """The kernel takes no route by the router's own address, or by everybody's."""
    return via not in (own.ip, own.network.broadcast_address, own.network.network_address)


def _routes(known: set[Route] | frozenset[Route], wanted: set[Route]) -> list[str]:
    stay = {route[:2] for route in wanted}
    gone = [route._replace(source="").line("del") for route in sorted(known - wanted) if route[:2] not in stay]
    return gone + [route.line("replace") for route in sorted(wanted - known)]


def _range(text: str) -> str:
    return str(ipaddress.ip_network(text, strict=False))
