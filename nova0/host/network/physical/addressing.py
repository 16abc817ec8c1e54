"""The addresses and routes that the machine has on one device, and the lines for `ip` that give them to another."""

from __future__ import annotations

from dataclasses import dataclass, replace
from ipaddress import ip_interface, ip_network
from typing import Any

from nova0.host.network import links
from nova0.objects.errors import NetworkError

_FOREVER = 0xFFFFFFFF
_KERNEL, _UNICAST, _UNIVERSE = "2", "1", "0"  # a route's protocol, type and scope, as numbers
_OF_ROUTE = {
    **{"gateway": "via", "table": "table", "protocol": "proto", "scope": "scope"},
    **{"prefsrc": "src", "metric": "metric", "expires": "expires", "pref": "pref"},
}
_PREFERENCES = {"0": "medium", "1": "high", "3": "low"}
_ADVERTISED, _BOOT = "9", "3"  # The protocols of a route from a router advertisement, and of one from `ip route add`.
_ROUTER_LIFETIME_S = 1800  # This is the default of RFC 4861. NetworkManager installs advertised routes without one.
_NOT_MOVED = ("nexthops", "nhid", "encap", "via", "from", "tos")  # kinds of routes


@dataclass(frozen=True)
class Addressing:
    """As iproute2 says them, without what the kernel makes by itself. `proxied`: addresses that ARP is answered for."""

    addresses: tuple[dict[str, Any], ...]
    routes: tuple[dict[str, Any], ...]
    proxied: tuple[str, ...]

    @classmethod
    def of(cls, host: str, device: str) -> Addressing:
        """Raises NetworkError."""
        [link] = links.ask(host, "ip", "-j", "addr", "show", "dev", device)
        every = [one for one in link.get("addr_info", []) if not one.get("temporary")]
        own = [one for one in every if one["family"] == "inet" or one["scope"] != "link"]
        connected = {ip_interface(_prefixed(one)).network for one in own if not one.get("noprefixroute")}
        connected.add(ip_network("fe80::/64"))
        routes = []
        for family, default in (("-4", "0.0.0.0/0"), ("-6", "::/0")):
            for route in links.ask(host, "ip", "-N", "-j", family, "route", "show", "table", "all"):
                route["dst"] = default if route["dst"] == "default" else route["dst"]
                on_it = device in (hop.get("dev") for hop in (route, *route.get("nexthops", ())))
                if on_it and route.get("type", _UNICAST) == _UNICAST:
                    automatic = route.get("protocol") == _KERNEL and ip_network(route["dst"]) in connected
                    routes += [] if automatic else [route]
        proxied = links.ask(host, "ip", "-j", "-4", "neigh", "show", "proxy", "dev", device)
        routes.sort(key=lambda route: "gateway" in route)  # those by which gateways are reached come first
        return cls(tuple(own), tuple(routes), tuple(one["dst"] for one in proxied))

    @property
    def gateways(self) -> set[str]:
        return {route["gateway"] for route in self.routes if "gateway" in route}

    @property
    def leased(self) -> list[str]:
        """Its IPv4 addresses that expire: a DHCP client renews them."""
        four = (one for one in self.addresses if one["family"] == "inet")
        return [one["local"] for one in four if one.get("valid_life_time", _FOREVER) != _FOREVER]

    @property
    def leased_ipv6(self) -> list[str]:
        """Return the addresses from DHCPv6, which expire and, unlike those from SLAAC, are not part of a prefix."""
        expiring = (one for one in self.addresses if one.get("valid_life_time", _FOREVER) != _FOREVER)
        return [one["local"] for one in expiring if one["prefixlen"] == 128]

    @property
    def advertised(self) -> Addressing:
        """Return only the routes that come from IPv6 router advertisements."""
        return Addressing((), tuple(filter(_is_advertised, self.routes)), ())

    def with_stopgaps(self) -> Addressing:
        """Replace each advertised route with one that serves until the next advertisement, and then expires.

        A stopgap has a higher metric, because an identical route would keep the advertised one from being installed.
        """
        return replace(self, routes=tuple(_stopgap(one) if _is_advertised(one) else one for one in self.routes))

    def is_on_link(self, address: str) -> bool:
        return any(ip_interface(address).ip in ip_interface(_prefixed(one)).network for one in self.addresses)

    def check_movable(self) -> None:
        """Raises NetworkError for a route that would not be the same afterwards."""
        for route in self.with_stopgaps().routes:
            if kind := next((kind for kind in _NOT_MOVED if kind in route), None):
                raise NetworkError(f"nova0 cannot move the route to {route['dst']}: its type is not supported ({kind})")

    def taken_from(self, device: str) -> list[str]:
        """Secondary addresses first: they would go with their primary one."""
        lines = [f"neigh del proxy {ip} dev {device}" for ip in self.proxied]
        lines += [f"route del {_removed(route, device)}" for route in reversed(self.routes)]
        return lines + [f"addr del {_address(one)} dev {device}" for one in reversed(self.addresses)]

    def given_to(self, device: str, *, expiring: bool = False) -> list[str]:
        """Unless `expiring`, IPv4 addresses stay for ever: nobody renews them there."""
        lines = []
        for one in self.addresses:
            six = one["family"] == "inet6"
            words = [f"addr replace {_address(one)}"]
            words += [f"{word} {one[key]}" for key, word in (("broadcast", "brd"), ("metric", "metric")) if key in one]
            words += [f"scope {one['scope']} dev {device}"]
            if (six or expiring) and one.get("valid_life_time", _FOREVER) != _FOREVER:
                words += [f"valid_lft {one['valid_life_time']} preferred_lft {one['preferred_life_time']}"]
            words += [flag for flag in ("noprefixroute", "mngtmpaddr") if one.get(flag)] + ["nodad"] * six
            lines.append(" ".join(words))
        for route in self.with_stopgaps().routes:
            more = [f" {name} {value}" for one in route.get("metrics", ()) for name, value in one.items()]
            more += [" onlink"] * ("onlink" in route.get("flags", ()))
            lines.append(f"route {'add' if ':' in route['dst'] else 'append'} {_route(route, device)}{''.join(more)}")
        return lines + [f"neigh replace proxy {ip} dev {device}" for ip in self.proxied]


def _is_advertised(route: dict[str, Any]) -> bool:
    return route.get("protocol") == _ADVERTISED and ":" in route["dst"]


def _stopgap(route: dict[str, Any]) -> dict[str, Any]:
    plain = {key: value for key, value in route.items() if key != "nhid"}  # `ip` also shows the nexthop's gateway.
    expires = max(1, route.get("expires", _ROUTER_LIFETIME_S))
    return plain | {"protocol": _BOOT, "metric": route.get("metric", 0) + 1, "expires": expires}


def _removed(route: dict[str, Any], device: str) -> str:
    """Return the words that select a route for `ip route del`. One with a nexthop object does not match its device."""
    if "nhid" in route:
        return f"{route['dst']} table {route.get('table', 'main')} metric {route.get('metric', 0)} nhid {route['nhid']}"
    return _route(route, device)


def _prefixed(address: dict[str, Any]) -> str:
    """Its peer's, where it has one: that is what the kernel makes a route to."""
    return f"{address.get('address', address['local'])}/{address['prefixlen']}"


def _address(address: dict[str, Any]) -> str:
    return f"{address['local']} peer {_prefixed(address)}" if "address" in address else _prefixed(address)


def _route(route: dict[str, Any], device: str) -> str:
    values = {"scope": _UNIVERSE} | route
    if "pref" in values:
        values["pref"] = _PREFERENCES.get(str(values["pref"]), values["pref"])
    how = "".join(f" {word} {values[key]}" for key, word in _OF_ROUTE.items() if key in values)
    return f"{route['dst']}{how} dev {device}"
