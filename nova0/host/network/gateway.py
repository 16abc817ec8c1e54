"""What a network's guests take for their gateway: a namespace with a leg on the bridge, and an uplink to the host.

Inside are the gateway's address in each subnet (the same on every host), 169.254.169.254, DHCP, the metadata service,
routes and connection tracking of their own, so two networks may have the same range, or the host's. Out goes
what is new from the guests, under the address of the uplink pair; nothing new comes in.

A router between networks will be the same with more legs; its floating addresses are DNAT inside.
"""

from __future__ import annotations

import contextlib
import ipaddress
from dataclasses import dataclass
from pathlib import Path

from nova0 import atomic_file
from nova0.host.network import links, nft
from nova0.host.network.namespace import Namespace
from nova0.objects.errors import NetworkError
from nova0.objects.network import NetworkView

METADATA = nft.METADATA
UPLINKS = ipaddress.ip_network("169.254.0.0/17")  # nobody's guests may have it, and no neighbour routes it
MOST = UPLINKS.num_addresses // 2 - 1
SETTINGS = (  # of the namespace
    ("ipv4/ip_forward", "1"),
    ("ipv4/conf/all/arp_ignore", "1"),  # a guest asks for the leg's addresses, not for the uplink's
    ("ipv4/conf/all/send_redirects", "0"),
    ("ipv4/conf/default/send_redirects", "0"),
    ("ipv6/conf/all/disable_ipv6", "1"),
    ("ipv6/conf/default/disable_ipv6", "1"),
)


@dataclass(frozen=True)
class Pair:
    """The addresses of an uplink: the host's end and the namespace's, told by the network's number here."""

    number: int

    @property
    def outside(self) -> str:
        return str(UPLINKS[2 * self.number])

    @property
    def inside(self) -> str:
        return str(UPLINKS[2 * self.number + 1])


class Gateways:
    """`nat`: whether guests reach the world at all. Numbers are kept in `directory`/<network id>/number."""

    def __init__(self, host: str, cluster_id: str, directory: Path, nat: bool) -> None:
        self.host, self.cluster_id, self.directory, self.nat = host, cluster_id, directory, nat
        self._numbers: dict[str, int] = {}

    def has_uplink(self, view: NetworkView) -> bool:
        return self.nat and bool(view.gateways)

    def devices(self, view: NetworkView) -> set[str]:
        """The host's ends of what a view needs."""
        return {view.door, view.uplink} if self.has_uplink(view) else {view.door}

    def number(self, network_id: str) -> int:
        """The network's number on this host: of its uplink's addresses and its zone of connection tracking. The
        lowest that is free is kept for it. Raises NetworkError when there are none."""
        known = self._numbers.get(network_id)
        if known is not None:
            return known
        place = self.directory / network_id / "number"
        known = self._numbers[network_id] = _number(place) or self._free_number(place)
        return known

    def forget(self, network_id: str) -> None:
        self._numbers.pop(network_id, None)

    def pair(self, view: NetworkView) -> tuple[str, str] | None:
        """Addresses of its uplink, outside and inside; None where it has none."""
        pair = Pair(self.number(view.id))
        return (pair.outside, pair.inside) if self.has_uplink(view) else None

    def _free_number(self, place: Path) -> int:
        used = {_number(path) for path in self.directory.glob("*/number")} | self._taken()
        free = next((number for number in range(1, MOST) if number not in used), None)
        if free is None:
            raise NetworkError(f"{self.host}: more than {MOST} networks on one host: use more hosts")
        place.parent.mkdir(parents=True, exist_ok=True)
        atomic_file.write(place, f"{free}\n", 0o644)
        return free

    def build(self, view: NetworkView, seen: links.Seen, namespace: Namespace) -> None:
        """Leg, uplink, addresses, routes and rules. `seen`: what is on the host."""
        step, inside = f"building the gateway of {view.name}", namespace.path
        self.settle(view, namespace)
        outer, inner = self.lacks(view, seen, links.look_inside(self.host, inside), inside)
        links.change(self.host, step, "ip", outer)
        links.change(self.host, step, "ip", inner, inside=inside)
        nft.load(self.host, nft.gateway_rules(view), inside=inside)

    def settle(self, view: NetworkView, namespace: Namespace) -> bool:
        """Make the namespace's settings what they must be; whether some were not."""
        try:
            return namespace.run(_set)
        except OSError as error:
            raise NetworkError(f"{self.host}: building the gateway of {view.name}: {error}") from error

    def lacks(self, view: NetworkView, seen: links.Seen, there: links.Seen, inside: str) -> tuple[list[str], list[str]]:
        """What `ip` is to do on the host, and then in the namespace (`there`: what is in it, `inside`: its path), so
        that both are as the view says; nothing where they are."""
        pair = Pair(self.number(view.id))
        outer, leg = self._pair(view.door, "door", view.id, view.leg, seen, there, inside)
        door = seen.devices[view.door] if leg else None
        outer += links.brought(door, view.door, mtu=view.mtu, master=view.bridge)
        addresses, routes = {f"{METADATA}/32": " scope link"}, {}
        for subnet in view.subnets:
            if subnet.gateway and not subnet.has_gateway_outside:
                addresses[f"{subnet.gateway}/{subnet.range.prefixlen}"] = " brd +"
            else:
                routes[links.Route(str(subnet.range), "", view.leg)] = f" scope link src {subnet.gateway or METADATA}"
                addresses |= {f"{subnet.gateway}/32": ""} if subnet.gateway else {}
        inner = links.brought(there.devices.get("lo"), "lo")
        inner += links.brought(leg, view.leg, mtu=view.mtu, mac=view.gateway_mac.lower())
        inner += _reached(leg, view.leg, there, addresses, routes)
        if self.has_uplink(view):
            lines, up = self._pair(view.uplink, "uplink", view.id, "up", seen, there, inside)
            uplink = seen.devices[view.uplink] if up else None
            outer += lines + links.brought(uplink, view.uplink)
            outer += _reached(uplink, view.uplink, seen, {f"{pair.outside}/31": ""}, {})
            inner += links.brought(up, "up")
            way = {links.Route("default", pair.outside, "up"): ""}
            inner += _reached(up, "up", there, {f"{pair.inside}/31": ""}, way)
        elif view.uplink in seen.devices:
            outer.append(f"link del dev {view.uplink}")
        return outer, inner

    def _pair(
        self, name: str, kind: str, network_id: str, other: str, seen: links.Seen, there: links.Seen, inside: str
    ) -> tuple[list[str], links.Device | None]:
        """Its end inside; where the pair does not lead there, None and the lines that make it."""
        known, end = seen.devices.get(name), there.devices.get(other)
        if known is not None and end is not None and known.peer == end.index:
            return [], end
        if known is None:
            seen.check_free(self.host, name)
        lines = [f"link del dev {name}"] if known is not None else []  # it leads into a namespace that is gone
        lines += [
            f"link add name {name} type veth peer name {other} netns {inside}",
            f'link set dev {name} alias "{links.alias(self.cluster_id, kind, network_id)}"',
            f"link set dev {name} addrgenmode none",
        ]
        return lines, None

    def _taken(self) -> set[int]:
        """Numbers whose addresses this host uses for something: they have an address or a route of their own."""
        found = set()
        for route in links.ask(self.host, "ip", "-j", "-4", "route", "show", "table", "all"):
            with contextlib.suppress(ValueError):
                net = ipaddress.ip_network(route["dst"])
                if net.prefixlen >= 24 and net.subnet_of(UPLINKS):  # type: ignore[arg-type]
                    first = int(net.network_address) - int(UPLINKS.network_address)
                    found |= set(range(first // 2, (first + net.num_addresses - 1) // 2 + 1))
        return found


def _number(path: Path) -> int | None:
    try:
        number = int(path.read_text())
    except (OSError, ValueError):
        return None
    return number if 0 < number < MOST else None


def _set() -> bool:
    changed = False
    for name, value in SETTINGS:
        with contextlib.suppress(FileNotFoundError), open(f"/proc/sys/net/{name}", "r+") as file:
            if file.read().strip() != value:
                file.seek(0)
                file.write(value)
                changed = True
    return changed


def _reached(
    known: links.Device | None,
    name: str,
    seen: links.Seen,
    addresses: dict[str, str],
    routes: dict[links.Route, str],
) -> list[str]:
    """The lines that a device lacks to have these addresses and routes and no others; each comes with its options."""
    here = known.addresses if known is not None else frozenset()
    ways = {route for route in seen.routes if route.device == name} if known is not None else set()
    for address in here & set(addresses):  # whose routes the kernel made
        own = ipaddress.ip_interface(address)
        if own.network.prefixlen < 32:
            routes = {links.Route(str(own.network), "", name): f" scope link src {own.ip}", **routes}
    lines = [f"route del {route.to} dev {name}" for route in sorted(ways - set(routes))]
    lines += [f"addr del {address} dev {name}" for address in sorted(here - set(addresses))]
    lines += [
        f"addr add {address}{how} dev {name}" for address, how in sorted(addresses.items()) if address not in here
    ]
    for route, how in routes.items():
        if route not in ways:
            via = f" via {route.via}" if route.via else ""
            lines.append(f"route replace {route.to}{via} dev {name}{how}")
    return lines
