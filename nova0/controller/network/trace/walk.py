"""A packet's way from a port, hop by hop, and that of its answer.

Each step mirrors what a host builds from the same views (nova0/host/network); tests/vm/test_trace.py holds the two
together by real packets. Guests are taken to run, and to have the routes that DHCP and advertisements give them.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from ipaddress import ip_address, ip_network
from typing import Literal, NoReturn

from nova0.controller.network.trace import rules
from nova0.controller.network.trace.model import Model
from nova0.controller.network.trace.rules import Packet, within
from nova0.objects.network.route_tables import ExternalRoute, route_between
from nova0.objects.network.routers import UNIQUE_LOCAL, Ipv6Gateway, RouterView
from nova0.objects.network.topology import METADATA, METADATA6, NetworkView, Port, Subnet, Subnet6

Verdict = Literal["passes", "leaves", "dropped", "unknown"]
LINK_LOCAL, UPLINKS = "169.254.0.0/16", "169.254.0.0/17"
UDP, TCP = 17, 6
NEVER_OUT = ((UDP, 68), (UDP, 4789))  # it would be taken for a lease, or for a tunnel's


@dataclass(frozen=True, kw_only=True)
class Hop:
    """`host`: None for who may not know hosts. `of_answer`: it is on the way back."""

    stage: str  # port, rules, link, tunnel, router, nat, gateway, outside
    host: str | None
    text: str
    of_answer: bool


@dataclass(kw_only=True)
class Trace:
    """`verdict`: passes, there and back; leaves the cloud; dropped at its last hop; unknown, since another project has
    its next. `seen_as`: the address that it comes from at its end, where that is known and may be shown."""

    verdict: Verdict = "passes"
    hops: list[Hop] = field(default_factory=list)
    remedy: str | None = None
    seen_as: str | None = None


def trace(model: Model, port: Port, host: str, packet: Packet, server_id: str | None = None) -> Trace:
    """Of a packet from `port`, which is active on `host`. `server_id`: the server that it is meant for."""
    walk = _Walk(model, host, server_id)
    try:
        walk.there_and_back(port, packet)
    except _Ended as end:
        walk.trace.verdict, walk.trace.remedy = end.verdict, end.remedy
    return walk.trace


class _Ended(Exception):
    def __init__(self, verdict: Verdict, remedy: str | None) -> None:
        self.verdict, self.remedy = verdict, remedy


class _Walk:
    """Each step calls the next, and returns the port at which the packet has arrived; None for one that the cloud
    itself answers, or that leaves it."""

    def __init__(self, model: Model, host: str, server_id: str | None) -> None:
        self.model, self.host, self.server_id, self.trace = model, host, server_id, Trace()
        self.packet: Packet
        self._routed: set[tuple[str, str, bool]] = set()  # router, destination, whether of the answer
        self._left_by: str | None = None  # the router that translated its source
        self._came_in_by: str | None = None  # the router that translated its destination
        self._hidden: str | None = None  # a host's address that it has been given, where that may not be shown
        self._needs_no_rule = False

    def there_and_back(self, sender: Port, packet: Packet) -> None:
        home, self.packet = self.host, packet
        view = self.model.network(sender.network_id, home)
        self._hop("port", f"sent by port {sender.id} ({packet.source}) on network {view.name}")
        if packet.destination in (*sender.ipv4, *sender.ipv6) and self.server_id in (None, sender.instance_uuid):
            self.trace.seen_as = packet.destination
            self._end(
                "passes", "port", "the destination is the guest's own address, so the packet never leaves the guest"
            )
        receiver = self._send(sender, view)
        if self.server_id and (receiver is None or receiver.instance_uuid != self.server_id):
            remedy = "connect the networks with a router, or trace to a floating IP of the destination server"
            self._drop(
                "link", f"from this network, {packet.destination} does not route to the destination server", remedy
            )
        if receiver is not None:
            self._judge(receiver, "ingress")
        self.trace.seen_as = self.packet.source if self._is_shown(self.packet.source) else None
        self.packet = self.packet.answer()
        if receiver is not None:
            back = self._send(receiver, self.model.network(receiver.network_id, self.host))
            if back is not None and back.id != sender.id:
                self._drop("link", f"on the return path, {self.packet.destination} is another port's address")
        self.host, self.packet = home, packet.answer()
        self._judge(sender, "ingress")

    def _hop(self, stage: str, text: str) -> None:
        host = self.host if self.model.shows_hosts else None
        text = " ".join(word if self._is_shown(word.rstrip(":,")) else "an address of a host" for word in text.split())
        self.trace.hops.append(Hop(stage=stage, host=host, text=text, of_answer=self.packet.is_answer))

    def _end(self, verdict: Verdict, stage: str, text: str, remedy: str | None = None) -> NoReturn:
        self._hop(stage, text)
        raise _Ended(verdict, remedy)

    def _drop(self, stage: str, text: str, remedy: str | None = None) -> NoReturn:
        self._end("dropped", stage, text, remedy)

    def _not_known(self, stage: str, what: str) -> NoReturn:
        self._end(
            "unknown",
            stage,
            f"{what}: resources of other projects are hidden",
            "an administrator can trace the full path",
        )

    def _is_shown(self, address: str) -> bool:
        return address not in (self._hidden, UPLINKS)

    def _cross(self, host: str, why: str, stage: str = "tunnel") -> None:
        """Go on at that host. Who may not know hosts does not learn whether it is another."""
        if host != self.host and self.model.shows_hosts:
            self._hop(stage, f"to {host}, {why}")
        self.host = host

    def _judge(self, port: Port, direction: str) -> None:
        packet, whose = self.packet, f"port {port.id}"
        if not self.model.may_see(port):
            self._not_known("rules", f"{whose} belongs to another project")
        if not port.admin_state_up:
            self._drop(
                "port", f"{whose} or its network is administratively down", f"openstack port set --enable {port.id}"
            )
        if not port.port_security:
            return self._hop("rules", f"{whose} has no port security: nothing is filtered")
        if self._needs_no_rule:
            return self._hop("rules", "built-in network services need no rule")
        if packet.is_answer and port.stateful:
            return self._hop("rules", f"{whose} is stateful: replies need no rule")
        rule, stateless = rules.allowing(port, direction, packet), "" if port.stateful else "stateless "
        group = self.model.group(port, rule)
        if rule is not None:
            of = f" of {stateless}group {group[1]}" if group else ""
            return self._hop("rules", f"{whose} allows the packet by a rule{of}: {rules.described(rule)}")
        remote = packet.remote(direction)
        named = "0.0.0.0/0" if remote == self._hidden else remote
        command = rules.command(port, group and group[0], direction, packet, named)
        way = "egress to" if direction == "egress" else "ingress from"
        self._drop("rules", f"no rule of {stateless}{whose} allows {way} {remote}", command)

    def _send(self, port: Port, view: NetworkView) -> Port | None:
        """What the guest does with it, and what its port says."""
        packet = self.packet
        self._needs_no_rule = not packet.is_answer and _is_served(view, packet)
        self._judge(port, "egress")
        subnets: list[Subnet | Subnet6] = [*view.subnets, *view.subnets6]
        if within(packet.destination, [*_services(view), *(one.cidr for one in subnets)]):
            return self._link(view, packet.destination)
        own = next((one for one in subnets if within(packet.source, [one.cidr])), None)
        routes = own.routes if isinstance(own, Subnet) else ()
        if route := _narrowest(packet.destination, ((one.destination, one.nexthop) for one in routes)):
            self._hop("port", f"the subnet's host route {route[0]} has next hop {route[1]}")
            return self._link(view, route[1])
        if own is not None and own.gateway is None:
            self._drop("port", "the subnet has no gateway", "openstack subnet set --gateway ADDRESS SUBNET")
        # an answer from the address of a pair takes the way of the guest's own
        gateway = own.gateway if own else next((one.gateway for one in port.addresses if one.gateway), None)
        return self._link(view, gateway or packet.destination)

    def _link(self, view: NetworkView, nexthop: str) -> Port | None:
        """Onto a network, to whoever has that address there."""
        packet = self.packet
        if packet.destination in _services(view):
            if not _is_served(view, packet):
                self._drop(
                    "gateway",
                    f"{packet.destination} is a network service address: it serves only ping, DNS and metadata",
                )
            self._hop("gateway", f"the built-in services of network {view.name} reply locally on each host")
            return None
        if router_id := next((one.router_id for one in view.router_ports if nexthop in one.ips), None):
            if nexthop not in _services(view) and not self.model.may_see(self.model.router(router_id)):
                self._not_known("link", f"no port of your project has {nexthop} on network {view.name}")
            return self._route(router_id)
        if nexthop in _services(view):
            mac = next((mac for cidr, mac in view.routed.items() if within(packet.source, [cidr])), None)
            router_id = next((one.router_id for one in view.router_ports if one.mac == mac), None)
            return self._route(router_id) if router_id else self._without_router(view)
        return self._to_port(view, nexthop)

    def _to_wire(self, physical_network: str, nexthop: str) -> None:
        if (self.packet.protocol, self.packet.port) in NEVER_OUT:
            self._drop("link", f"outbound traffic to UDP port {self.packet.port} is blocked")
        where = f"the physical network {physical_network}" if self.model.shows_hosts else "a physical network"
        self._hop("outside", f"the packet goes to {nexthop} on {where}: it cannot be traced further")
        self.trace.verdict = "leaves"

    def _to_port(self, view: NetworkView, nexthop: str) -> Port | None:
        holders = [one for one in view.neighbours if nexthop in one.addresses]
        sharing = [one for one in view.neighbours if within(nexthop, (pair.address for pair in one.pairs))]
        found = next(iter(holders or sharing), None)
        ports = self.model.network(view.id, found.host).ports if found else ()
        port = next((one for one in ports if found and one.mac == found.mac), None)
        if view.segment and not (port and self.model.may_see(port)):  # another project's is like any machine there
            self._to_wire(view.segment.physical_network, nexthop)
            return None
        if not self.model.may_see(port or view):
            self._not_known("link", f"no port of your project has {nexthop} on network {view.name}")
        if found is None or port is None:
            self._drop("link", f"no server's port has {nexthop} on network {view.name}")
        if found.host != self.host and not (found.tunnel_address or view.segment):
            self._drop("tunnel", f"the host of {nexthop} has no tunnel address", "set my_ip on that host")
        if view.segment:
            self._cross(found.host, f"over the physical network {view.segment.physical_network}", "link")
        self._cross(found.host, f"by VXLAN {view.vni} at {found.tunnel_address}")
        how = "" if holders else ", which has a matching allowed address pair"
        self._hop("link", f"on network {view.name} to {nexthop}: port {port.id}{how}")
        destination = self.packet.destination
        if port.port_security and not within(destination, [*found.addresses, *(one.address for one in port.pairs)]):
            named = destination if self._is_shown(destination) else "RANGE"
            remedy = f"openstack port set --allowed-address ip-address={named} {port.id}"
            self._drop("port", f"port {port.id} does not accept packets for {destination}", remedy)
        return port

    def _route(self, router_id: str) -> Port | None:
        """Each host has the router for its own guests."""
        router, packet = self.model.router(router_id), self.packet
        if not self.model.may_see(router):
            self._not_known("router", "the packet reaches another project's router")
        name = _name(router)
        if (router_id, packet.destination, packet.is_answer) in self._routed:
            self._drop(
                "router", f"routing loop: the packet reaches {name} again", "fix the static routes that form the loop"
            )
        self._routed.add((router_id, packet.destination, packet.is_answer))
        if any(packet.destination in port.ips for port in router.ports):
            if not packet.is_ping:
                self._drop("router", f"{packet.destination} is an address of {name}, which answers only pings")
            self._hop("router", f"{name} replies")
            return None
        way = _way(router, packet.destination)
        if way is not None:
            network_id, route, nexthop = way
            view = self.model.network(network_id, self.host)
            by = "its interface on" if nexthop == packet.destination else "its static route"
            self._hop("router", f"{name} forwards the packet to {nexthop} via {by} {route}")
            return self._link(view, nexthop)
        if packet.is_answer and router_id == self._came_in_by:
            self._hop("nat", f"{name} reverses the NAT, and the reply returns along the same path")
            return None
        if not packet.is_answer and packet.ethertype == "IPv6" and router.gateway and router.gateway.ipv6:
            if not router.gateway.on_link:
                self._drop("router", f"no host is on the external network of {name}, so IPv6 cannot leave")
            self._out6(router, router.gateway.ipv6)
            return None
        if packet.is_answer or router.gateway is None or packet.ethertype == "IPv6":
            remedy = f"openstack router set --route destination=RANGE,gateway=ADDRESS {router.id}"
            if not packet.is_answer and packet.ethertype == "IPv4":
                remedy = f"openstack router set --external-gateway NETWORK {router.id}"
            self._drop("router", f"{name} has no route to {packet.destination}", remedy)
        return self._out(router)

    def _check_route(self, view: RouterView | NetworkView, *, is_inbound: bool = False) -> ExternalRoute | None:
        """Drop a packet that its subnet's route table forbids. Return its route, or None if no table applies."""
        ends = self.packet.source, self.packet.destination
        inside, outside = reversed(ends) if is_inbound else ends
        route = route_between(view.route_tables, inside, outside.partition("/")[0])
        if route and (route.access == "none" or (is_inbound and route.access == "outbound")):
            text = f"the VPC route table of {inside} allows no connection {'from' if is_inbound else 'to'} {outside}"
            self._drop("router", text, "add a route to a gateway with `aws ec2 create-route`")
        return route

    def _out(self, router: RouterView) -> Port | None:
        gateway, source, name = router.gateway, self.packet.source, _name(router)
        assert gateway is not None
        floating = next((one for one in router.floating if one.fixed == source), None)
        if (route := self._check_route(router)) and route.source:
            floating = next(one for one in router.floating if one.address == route.source)
        if floating is None or floating.host != self.host:
            self._to_holder(router)
        if floating is None and not gateway.snat:
            remedy = f"give the server a floating IP, or ask an administrator to enable SNAT on router {router.id}"
            self._drop("nat", f"{name} has SNAT turned off, and {source} has no floating IP", remedy)
        address = floating.address if floating else gateway.address
        self._hop(
            "nat", f"{name} translates the source to {'the floating IP' if floating else 'its SNAT address'} {address}"
        )
        if _way(router, source) is None:
            remedy = f"openstack router set --route destination=RANGE,gateway=ADDRESS {router.id}"
            self._drop("router", f"{name} has no return route to {source}", remedy)
        self.packet, self._left_by = replace(self.packet, source=address), router.id
        return self._leave(by_host=not gateway.on_link)

    def _out6(self, router: RouterView, gateway: Ipv6Gateway) -> None:
        packet, model, route = self.packet, self.model, self._check_route(router)
        self._to_holder(router)
        if (packet.protocol, packet.port) == (UDP, 4789):
            self._drop("nat", "outbound traffic to UDP port 4789 (VXLAN) is blocked")
        if model.shows_hosts and packet.destination in gateway.host_addresses and model.guest_nat(self.host) != "all":
            self._drop("nat", "guest traffic to the cluster's machines is blocked", "set guest_nat=all on the host")
        if (gateway.snat or route) and within(packet.source, [UNIQUE_LOCAL]):
            self._hop("nat", f"{_name(router)} translates the source to {gateway.address.partition('/')[0]}")
        else:
            self._hop("router", f"the source stays {packet.source}, so the upstream router needs a route to it")
        self._left()

    def _to_holder(self, router: RouterView) -> None:
        candidates = [one.host for one in router.gateway.candidates] if router.gateway else []
        if not candidates:
            self._drop("router", f"no host is active for the external address of {_name(router)}", "see `nova0 agents`")
        others = f" (standby: {', '.join(candidates[1:])})" if candidates[1:] else ""
        self._cross(candidates[0], f"the active host for the external address of {_name(router)}{others}")

    def _without_router(self, view: NetworkView) -> Port | None:
        packet, remedy = self.packet, "openstack router add subnet ROUTER SUBNET"
        if packet.is_answer or packet.ethertype == "IPv6":
            self._drop(
                "gateway", f"no router is the gateway of {packet.source}: the packet cannot leave the subnet", remedy
            )
        if any(not subnet.nat and within(packet.source, [subnet.cidr]) for subnet in view.subnets):
            self._drop(
                "gateway", "the subnet's router is administratively down", "openstack router set --enable ROUTER"
            )
        if self.model.guest_nat(self.host) == "none":
            self._drop(
                "gateway", "the subnet has no router, and the host blocks outbound traffic (guest_nat=none)", remedy
            )
        self._check_route(view)
        self._hop("gateway", f"the subnet has no router: network {view.name} forwards the packet to the host")
        return self._leave(by_host=True)

    def _leave(self, *, by_host: bool) -> Port | None:
        """Through the host, into the world or to a router's external address. `by_host`: under the host's address."""
        packet, model = self.packet, self.model
        nat, machines = model.guest_nat(self.host), model.addresses()
        if within(packet.destination, [LINK_LOCAL]) or (packet.protocol, packet.port) in NEVER_OUT:
            self._drop("nat", "outbound traffic to link-local addresses and to UDP ports 68 and 4789 is blocked")
        target = next((one for one in model.routers_at(packet.destination) if self._reaches(one)), None)
        holder = _translating(target, packet.destination) if target else None
        is_allowed = packet.protocol == TCP and f"{packet.destination}:{packet.port}" in model.allowed_endpoints(
            self.host
        )
        if is_allowed:
            self._hop("nat", "guest_allowed_endpoints on the host allows this destination")
        elif by_host and nat == "none" and holder != self.host:
            self._drop("nat", "the host blocks outbound traffic (guest_nat=none)", "change guest_nat on the host")
        elif model.shows_hosts and packet.destination in machines.values():
            if packet.destination == machines.get(self.host):
                self._drop(
                    "nat", "guest traffic to the host itself is blocked", "see the option guest_allowed_endpoints"
                )
            if nat == "internet":
                self._drop("nat", "guest traffic to the cluster's machines is blocked", "set guest_nat=all on the host")
        if by_host and is_allowed and packet.destination == machines.get(self.host):
            self._hidden = None if self._left_by else packet.source  # The host sees the router or its own uplink.
        elif by_host:
            address = machines.get(self.host, UPLINKS)
            self._hidden = None if model.shows_hosts else address
            self.packet = replace(packet, source=address)
            self._hop(
                "nat",
                f"the host translates the source to {'its own address' if self._hidden else address} (guest_nat={nat})",
            )
        if target is not None:
            return self._in(target)
        self._left()
        return None

    def _left(self) -> None:
        unless = "" if self.model.shows_hosts else ", unless it is for one of the cluster's machines"
        self._hop("outside", f"the packet leaves the cloud{unless}: it cannot be traced further")
        self.trace.verdict = "leaves"

    def _reaches(self, router: RouterView) -> bool:
        """An external network that no host is on is one host's own. Another project's router is like the world."""
        gateway = router.gateway
        there = gateway is not None and (gateway.on_link or any(one.host == self.host for one in gateway.candidates))
        return there and self.model.may_see(router)

    def _in(self, router: RouterView) -> Port | None:
        packet, name = self.packet, _name(router)
        called = (packet.destination, packet.name, packet.port)
        floating = next((one for one in router.floating if one.address == packet.destination), None)
        forwarding = next((one for one in router.forwardings if (one.address, one.protocol, one.port) == called), None)
        self._cross(_translating(router, packet.destination) or self.host, "over the external network", "outside")
        hairpin = " (hairpin)" if router.id == self._left_by else ""
        if floating is not None:
            self.packet = replace(packet, destination=floating.fixed)
            self._hop("nat", f"{name} translates the floating IP {floating.address} to {floating.fixed}{hairpin}")
        elif forwarding is not None:
            self.packet = replace(packet, destination=forwarding.fixed, port=forwarding.fixed_port)
            to = f"{forwarding.fixed} port {forwarding.fixed_port}"
            self._hop("nat", f"{name} forwards {forwarding.address} port {forwarding.port} to {to}{hairpin}")
        elif packet.is_ping and router.gateway and packet.destination == router.gateway.address:
            self._hop("router", f"{name} replies")
            return None
        else:
            remedy = "see `openstack floating ip port forwarding create --help`"
            self._drop("nat", f"{name} owns {packet.destination}, but has no matching port forwarding", remedy)
        self._check_route(router, is_inbound=True)
        self._came_in_by = router.id
        return self._route(router.id)


def _name(router: RouterView) -> str:
    return f"router {router.name or router.id}"


def _translating(router: RouterView, address: str) -> str | None:
    """The host that answers for one of its external addresses while all are up."""
    own = next((one.host for one in router.floating if one.address == address), None)
    return own or next((one.host for one in (router.gateway.candidates if router.gateway else ())), None)


def _services(view: NetworkView) -> list[str]:
    """The addresses of a network's own namespace."""
    six = [METADATA6, *(subnet.served_from for subnet in view.subnets6)] if view.subnets6 else []
    return [METADATA, METADATA6] if view.segment else [METADATA, *view.gateways, *six]


def _is_served(view: NetworkView, packet: Packet) -> bool:
    metadata = packet.destination in (METADATA, METADATA6) and (packet.protocol, packet.port) == (TCP, 80)
    names = packet.protocol in (TCP, UDP) and packet.port == 53
    return packet.destination in _services(view) and (metadata or names or packet.is_ping)


def _narrowest(address: str, routes: Iterable[tuple[str, str]]) -> tuple[str, str] | None:
    """Of (range, anything) the first whose range holds the address most closely."""
    fitting = (route for route in routes if within(address, [route[0]]))
    return max(fitting, key=lambda route: ip_network(route[0], strict=False).prefixlen, default=None)


def _way(router: RouterView, address: str) -> tuple[str, str, str] | None:
    """Network, range and next hop of its route among its networks. A static route counts where its next hop can be a
    guest on one of them."""
    legs = {str(ip_network(one, strict=False)): port for port in router.ports for one in port.addresses}
    ways = {cidr: (port.network_id, cidr, address) for cidr, port in legs.items()}
    for route in router.routes:
        to, via = str(ip_network(route.destination, strict=False)), str(ip_address(route.nexthop))
        for cidr, port in legs.items():
            ends = (str(ip_network(cidr)[0]), str(ip_network(cidr)[-1]))
            if to not in legs and within(via, [cidr]) and via not in (*port.ips, *ends):
                ways[to] = (port.network_id, to, via)
    found = _narrowest(address, ((cidr, "") for cidr in ways))
    return ways[found[0]] if found else None
