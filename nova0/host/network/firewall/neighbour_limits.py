"""Limits the ARP and neighbour discovery entries that a scan through a router can create.

All network namespaces of a host share one neighbour table, and a full table cuts off other projects and the host.
"""

from __future__ import annotations

from collections.abc import Iterable

from nova0.host.network.firewall.namespaces import EXTERNAL6
from nova0.host.network.firewall.nft import Set, Table, hook
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView

MAX_UNKNOWN = 128
TIMEOUT_S = 5  # The kernel can reclaim an unanswered entry after three seconds.


def table(router: RouterView, networks: Iterable[NetworkView]) -> Table:
    """Return rules that let a router forward to at most MAX_UNKNOWN unknown next hops at a time, in each set."""
    known = {route.nexthop for route in router.routes}
    for port in (port for network in networks for port in network.neighbours):
        known.update(port.addresses)
        known.update(pair.address.partition("/")[0] for pair in port.pairs)
    if router.gateway and router.gateway.ipv6 and router.gateway.ipv6.nexthop:
        known.add(router.gateway.ipv6.nexthop)
    recent = f"size {MAX_UNKNOWN}; flags dynamic, timeout; timeout {TIMEOUT_S}s"
    sets = {
        "known4": Set.of("type ipv4_addr", (one for one in known if ":" not in one)),
        "known6": Set.of("type ipv6_addr", (one for one in known if ":" in one)),
        "unknown4": Set(f"type ipv4_addr; {recent}"),
        "unknown6": Set(f"type ipv6_addr; {recent}"),
        "unknown_outside6": Set(f"type ipv6_addr; {recent}"),
    }
    rules = [
        hook("filter", "forward", "filter + 1", "drop"),
        'oifname { "up", "transit" } accept',
        "rt ip nexthop @known4 accept",
        "rt ip6 nexthop @known6 accept",
        "rt ip6 nexthop fe80::/10 accept",
        "update @unknown4 { rt ip nexthop } accept",
        f'oifname "{EXTERNAL6}" update @unknown_outside6 {{ rt ip6 nexthop }} accept',
        f'oifname != "{EXTERNAL6}" update @unknown6 {{ rt ip6 nexthop }} accept',
    ]
    return Table(sets, {"neighbour_limits": rules})
