"""The host's table of the inet family: connection tracking for what is bridged, each bridge in a zone of its own, and
what may go between the uplinks of namespaces and the world."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from nova0.host.network.firewall import connection_limits, marks
from nova0.host.network.firewall.nft import Set, Table, hook
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView

LINK_LOCAL = "169.254.0.0/16"
VXLAN_PORT = 4789
ZONES_FROM = 0x4000  # zones of connection tracking below are left to others
ALL, INTERNET, NONE = "all", "internet", "none"  # the option guest_nat
_FROM_OTHER_DEVICES = 'iifname != "n0*" accept'  # This spares the host's packets, such as VXLAN, the set lookups.
_TO_EPHEMERAL_PORT = "tcp sport < 32768 tcp dport >= 32768"


@dataclass(frozen=True)
class Carried:
    """A network and its place on this host. `uplink`: addresses of the pair outside and inside, None for none."""

    view: NetworkView
    number: int
    uplink: tuple[str, str] | None = None


@dataclass(frozen=True)
class Ways:
    """What guests reach through their uplinks. `members`: addresses of the cluster's machines."""

    guest_nat: str = INTERNET
    members: frozenset[str] = field(default_factory=frozenset)
    max_connections: int = 0  # This limit applies to each project; 0 disables it.
    endpoints: tuple[str, ...] = ()  # Guests may reach each ADDRESS:PORT, even on this host.


def table(carried: Sequence[Carried], routers: Sequence[RouterView], ways: Ways) -> Table:
    """`routers`: those that have an uplink on this host."""
    uplinks = [(f'"{one.view.uplink}"', one.uplink[1]) for one in carried if one.uplink]
    external = [(f'"{router.uplink}"', address) for router in routers for address in router.external]
    off_link = [ip for router in routers if router.gateway and not router.gateway.on_link for ip in router.external]
    bridges = {f'"{one.view.bridge}"': ZONES_FROM + one.number for one in carried}
    sets = {
        "bridges": Set.of("type ifname", bridges),
        "within": Set.of("type ifname . ifname", (f"{name} . {name}" for name in bridges)),
        "zones": Set.of("typeof iifname : ct zone", (f"{name} : {zone}" for name, zone in bridges.items())),
        "uplinks": Set.of("type ifname", (device for device, _ in uplinks)),
        "routers": Set.of("type ifname", (f'"{router.uplink}"' for router in routers)),
        "sources": Set.of("type ifname . ipv4_addr", (f"{device} . {ip}" for device, ip in uplinks + external)),
        "insides": Set.of("type ipv4_addr", [*(inside for _, inside in uplinks), *off_link]),
        "members": Set.of("type ipv4_addr", ways.members),
    }
    made = Table(sets, _bridged(ways) | _forwarded(ways))
    if ways.max_connections:
        made.add(connection_limits.table((one.view for one in carried), ways.max_connections))
        made.chains["marking"].insert(0, f"ct status & confirmed == 0 jump {connection_limits.CHAIN}")
    return made


def _allowed(ways: Ways) -> list[str]:
    """Return the rule that accepts the packets of uplinks and routers for the allowed endpoints."""
    endpoints = ", ".join(one.replace(":", " . ") for one in ways.endpoints)
    rule = f"ip daddr . tcp dport {{ {endpoints} }} iifname . ip saddr @sources ip saddr != @members accept"
    return [rule] if endpoints else []


def _bridged(ways: Ways) -> dict[str, list[str]]:
    return {
        "arriving": [
            hook("filter", "prerouting", "raw"),
            _FROM_OTHER_DEVICES,
            f"meta mark {marks.UNTRACKED} notrack accept",  # The kernel ignores notrack once a zone is set.
            "ct zone set iifname map @zones accept",
            *_allowed(ways),
            "iifname @uplinks fib daddr type local drop",  # before a port of the host's own is handed on
        ],
        "mark_replies": [f"ct direction reply meta mark set {marks.REPLY}"],
        "marking": [
            f"ct state invalid meta mark set {marks.INVALID} accept",
            f"ct state related meta mark set {marks.RELATED} accept",
            # Without this mark, a server that sends first after it got port security would count as the client.
            f"tcp flags & syn == 0 {_TO_EPHEMERAL_PORT} meta mark set {marks.LIKELY_REPLY}",
        ],
        # the NAT of other programs on this host is for its own addresses, which guests may have too: the first to
        # speak of a connection settles it, and here it is settled as it stands
        "unchanged_there": [
            hook("nat", "prerouting", "dstnat - 10"),
            *(f"iifname @bridges dnat {family} to {family} daddr" for family in ("ip", "ip6")),
        ],
        "unchanged_back": [
            hook("nat", "postrouting", "srcnat - 10"),
            *(f"oifname @bridges snat {family} to {family} saddr" for family in ("ip", "ip6")),
        ],
    }


def _forwarded(ways: Ways) -> dict[str, list[str]]:
    answers = "ct state established,related accept"
    return {
        "leaving": [  # from a namespace into the world: what guests may reach is decided here
            "meta nfproto ipv6 drop",
            "iifname . ip saddr != @sources drop",
            "ip saddr @members drop",  # a pool of floating addresses may hold a machine's by mistake
            f"udp dport {VXLAN_PORT} drop",  # it would be taken for a tunnel's
            "udp dport 68 drop",  # and this for a lease of a physical network's DHCP server
            "iifname @routers ct direction reply accept",
            "iifname @routers ct status dnat drop",  # a port of the host's own, handed on to a container say
            "oifname @uplinks drop",
            f"ip daddr {LINK_LOCAL} drop",
            *_allowed(ways),
            *(["ip daddr @members drop"] if ways.guest_nat == INTERNET else []),
            *(["ip saddr @insides oifname != @routers drop"] if ways.guest_nat == NONE else []),
            "accept",
        ],
        "forward": [
            hook("filter", "forward", "filter"),
            'ct state established,untracked iifname "n0b*" oifname "n0b*" goto mark_replies',
            "iifname . oifname @within goto marking",
            "iifname @bridges drop",
            "oifname @bridges drop",
            "iifname @uplinks goto leaving",
            "iifname @routers goto leaving",
            f"oifname @uplinks {answers}",
            "oifname @uplinks drop",
        ],
        "input": [  # guests have no business with the host, but answer it at their floating addresses
            hook("filter", "input", "filter"),
            _FROM_OTHER_DEVICES,
            "iifname @bridges drop",
            *_allowed(ways),
            "iifname @uplinks drop",
            "iifname @routers ct direction reply accept",
            "iifname @routers drop",
        ],
        "postrouting": [hook("nat", "postrouting", "srcnat"), "ip saddr @insides oifname != @uplinks masquerade"],
    }
