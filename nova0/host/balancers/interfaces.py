"""Connects a load balancer's namespace to its networks. Both ends of a port's veth pair have the name of its tap."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import ip_network

from nova0.host.network import announcements, gateway, links
from nova0.host.network.host_networks import HostNetworks, Interface
from nova0.host.network.namespace import Namespace, settle
from nova0.objects.network.topology import link_local

VIP_TABLE = 100  # This routing table, and the packet mark of the same number, send replies through the VIP port.
RELAY_RANGES = {4: ip_network("169.254.0.0/17"), 6: ip_network("100::/112")}  # These never leave the namespace.
_SETTINGS: dict[str, int | str] = {
    **gateway.settings(ipv6=True),
    "ipv4/ip_unprivileged_port_start": 0,
    "ipv4/ping_group_range": "0\t0",
    "ipv4/ip_local_port_range": "10000\t65535",
    "ipv4/tcp_tw_reuse": 1,
    "ipv4/conf/all/rp_filter": 0,  # A client on a member's network arrives through the VIP port.
    "ipv4/conf/default/rp_filter": 0,
}


def connect(networks: HostNetworks, namespace: Namespace, port_ids: Sequence[str]) -> None:
    """Create or repair the devices, addresses and routes of these ports, and remove others. Raise NetworkError."""
    host, inside, step = networks.host, namespace.path, "connecting a load balancer"
    namespace.run(lambda: settle(_SETTINGS))
    with networks.lock:
        interfaces = networks.interfaces(port_ids)
        seen, there = links.look(host, networks.cluster_id), links.look_inside(host, inside)
        unused = {name for name in there.names if name.startswith("n0")} - {one.port.tap for one in interfaces}
        lines = [f"link del dev {name}" for name in unused] + links.brought(there.devices.get("lo"), "lo")
        for port, _, _ in interfaces:
            alias = links.alias(networks.cluster_id, "port", port.id)
            outer, known = links.paired(host, port.tap, alias, port.tap, seen, there, inside)
            links.change(host, step, "ip", outer)
            if known is None or not known.carrier or not seen.devices[port.tap].master:
                networks.plug(port)
            addresses = {f"{one.ip}/{one.prefix_length}": " noprefixroute" for one in port.addresses}
            addresses |= {f"{link_local(port.mac)}/64": ""} if port.ipv6 else {}
            lines += links.brought(known, port.tap, mtu=port.mtu, mac=port.mac.lower())
            lines += links.addressed(known, port.tap, addresses)
        links.change(host, step, "ip", lines, inside=inside)
    for version in {6 if ":" in address.ip else 4 for one in interfaces for address in one.port.addresses}:
        _route(host, inside, interfaces, version)
    if lan := [(port.tap, one.ip, port.mac) for port, _, physical in interfaces if physical for one in port.addresses]:
        namespace.run(lambda: announcements.send(lan))


def _route(host: str, inside: str, interfaces: Sequence[Interface], version: int) -> None:
    """Set the routes and routing rules of one IP version. Those of an earlier port take precedence."""
    ip, everything = f"ip -{version}", "0.0.0.0/0" if version == 4 else "::/0"
    wanted = {}
    for table, its in (("main", interfaces), (str(VIP_TABLE), interfaces[:1])):
        for metric, (to, how) in enumerate((route for one in its for route in _routes(one, version, everything)), 1):
            wanted[f"{ip_network(to, strict=False)} table {table} metric {metric}"] = how
    lines = [f"route replace {route} proto static {how}" for route, how in wanted.items()]
    for one in links.ask(host, *f"{ip} -j route show table all proto static".split(), inside=inside):
        destination = ip_network(one["dst"].replace("default", everything))
        if (route := f"{destination} table {one.get('table', 'main')} metric {one.get('metric', 0)}") not in wanted:
            lines.append(f"route del {route}")
    lines.append(f"route replace local {RELAY_RANGES[version]} dev lo")
    sources = interfaces[0].port.ipv4 if version == 4 else interfaces[0].port.ipv6
    for match in (f"fwmark {VIP_TABLE}", *(f"from {address}" for address in (*sources, RELAY_RANGES[version]))):
        lines.append(f"rule add pref 100 {match} table {VIP_TABLE}")
    # The kernel refuses a rule that exists, and a subnet's route with an unusable next hop, which guests skip too.
    links.change_where_possible(host, ip, lines, inside)


def _routes(interface: Interface, version: int, everything: str) -> Iterator[tuple[str, str]]:
    """Yield the destination and the options of each route that a guest would have on this port."""
    own = [one for one in interface.port.addresses if (":" in one.ip) == (version == 6)]
    device = f"dev {interface.port.tap}"
    subnets = [ip_network(one, strict=False) for one in interface.subnets if own and (":" in one) == (version == 6)]
    for address in own:
        yield f"{address.ip}/{address.prefix_length}", device + f" src {address.ip}" * (version == 4)
    yield from ((str(subnet), device) for subnet in subnets)
    for address in own:
        routes = [(one.destination, one.nexthop) for one in address.routes]
        for to, nexthop in routes + ([(everything, address.gateway)] if address.gateway else []):
            destination = ip_network(to, strict=False)
            # The firewall relies on the network's own subnets never being routed through a gateway.
            if not any(destination.overlaps(one) and destination.prefixlen >= one.prefixlen for one in subnets):
                yield to, device if ip_network(nexthop).is_unspecified else f"via {nexthop} {device} onlink"
