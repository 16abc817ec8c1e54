"""What a network's guests take for their gateway: a namespace with a leg on the bridge, and an uplink to the host.

Inside are the gateway's address in each subnet (the same on every host), 169.254.169.254, DHCP, the metadata service,
routes and connection tracking of their own, so two networks may have the same range, or the host's. Out goes
what is new from the guests, under the address of the uplink pair; nothing new comes in. What of a subnet with a
router is not for these services never arrives here: the bridge hands it to the router.
"""

from __future__ import annotations

import contextlib
import ipaddress
from dataclasses import dataclass
from pathlib import Path

from nova0.host.network import compat, links
from nova0.host.network.dnsmasq import Dhcp, Place
from nova0.host.network.firewall import namespaces, nft
from nova0.host.network.kernel_events import KernelEvents
from nova0.host.network.namespace import Namespace, settle
from nova0.objects.errors import NetworkError
from nova0.objects.network.topology import METADATA, METADATA6, NetworkView, link_local
from nova0.system import atomic_file

UPLINKS = ipaddress.ip_network("169.254.0.0/17")  # nobody's guests may have it, and no neighbour routes it
MOST = UPLINKS.num_addresses // 2 - 1
SETTINGS = {  # of the namespace of a network or a router
    "ipv4/ip_forward": 1,
    "ipv4/conf/all/arp_ignore": 1,  # a guest asks for the leg's addresses, not for the uplink's
    "ipv4/conf/all/promote_secondaries": 1,
    "ipv4/conf/all/send_redirects": 0,
    "ipv4/conf/default/send_redirects": 0,
    "ipv6/conf/default/addr_gen_mode": 1,  # none by itself
    "ipv6/conf/all/forwarding": 1,  # else its guests take it for no router
}


def settings(ipv6: bool) -> dict[str, int]:
    return SETTINGS | {f"ipv6/conf/{which}/disable_ipv6": int(not ipv6) for which in ("all", "default")}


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


class Namespaces:
    """Those of networks, or of routers, that this process holds, by id; and the kernel's events in each."""

    def __init__(self, host: str, directory: Path) -> None:
        self.host, self.directory = host, directory
        self.held: dict[str, Namespace] = {}
        self.events: dict[str, KernelEvents] = {}
        self._seen: dict[str, links.Seen] = {}

    def find(self, id_: str) -> Namespace | None:
        """As held by this process, or kept by an earlier one's dnsmasq."""
        if id_ not in self.held:
            pid = Dhcp(self.host, self.directory / id_).pid()
            if pid is not None and (found := Namespace.of_process(pid)):
                self._hold(id_, found)
        return self.held.get(id_)

    def make(self, id_: str) -> Namespace:
        """Raises OSError."""
        return self._hold(id_, Namespace.made())

    def keep(self, id_: str) -> None:
        """Run a dnsmasq that serves nothing in a namespace, so that it outlives this process. Raise NetworkError."""
        Dhcp(self.host, self.directory / id_).keep(Place.of(self.held[id_].path, self.held[id_].identity, 0))

    def changed(self) -> tuple[set[str], set[str]]:
        """Those whose rules, and those whose devices, changed since this was asked last."""
        ruled = {id_ for id_, events in self.events.items() if events.rules()}
        moved = {id_ for id_, events in self.events.items() if events.devices()}
        self._seen = {id_: seen for id_, seen in self._seen.items() if id_ not in moved}
        return ruled, moved

    def look(self, id_: str) -> links.Seen:
        """What is in one that is held; the kernel is asked again after `changed` has named it."""
        if id_ not in self._seen:
            self._seen[id_] = links.look_inside(self.host, self.held[id_].path)
        return self._seen[id_]

    def let_go(self, id_: str) -> None:
        self._seen.pop(id_, None)
        for held in (self.events.pop(id_, None), self.held.pop(id_, None)):
            if held is not None:
                held.close()

    def close(self) -> None:
        for id_ in list(self.held):
            self.let_go(id_)

    def _hold(self, id_: str, namespace: Namespace) -> Namespace:
        self.events[id_] = KernelEvents(nft.NAMESPACE_TABLE, namespace)
        self.held[id_] = namespace
        return namespace


class Gateways:
    """`nat`: whether guests reach the world at all. Numbers are kept in `directory`/<network id>/number."""

    def __init__(self, host: str, cluster_id: str, directory: Path, nat: bool) -> None:
        self.host, self.cluster_id, self.directory, self.nat = host, cluster_id, directory, nat
        self._numbers: dict[str, int] = {}

    def has_uplink(self, view: NetworkView) -> bool:
        return self.nat and bool(view.gateways)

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
            raise NetworkError(f"{self.host}: more than {MOST} networks on one host are not supported: use more hosts")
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
        rules = compat.redirect_metadata(namespaces.of_gateway(view), view)
        nft.load(self.host, nft.whole(nft.NAMESPACE_TABLE, rules), inside=inside)

    def settle(self, view: NetworkView, namespace: Namespace) -> bool:
        """Make the namespace's settings what they must be; whether some were not."""
        try:
            return namespace.run(lambda: settle(settings(bool(view.subnets6))))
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
        if view.subnets6:
            addresses |= {f"{METADATA6}/64": "", f"{link_local(view.gateway_mac)}/64": ""}
            addresses |= {f"{one.served_from}/{one.range.prefixlen}": "" for one in view.subnets6}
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
        return links.paired(self.host, name, links.alias(self.cluster_id, kind, network_id), other, seen, there, inside)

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
        if own.version == 4 and own.network.prefixlen < 32:
            routes = {links.Route(str(own.network), "", name): f" scope link src {own.ip}", **routes}
    lines = [f"route del {route.to} dev {name}" for route in sorted(ways - set(routes))]
    lines += links.addressed(known, name, addresses)
    for route, how in routes.items():
        if route not in ways:
            via = f" via {route.via}" if route.via else ""
            lines.append(f"route replace {route.to}{via} dev {name}{how}")
    return lines
