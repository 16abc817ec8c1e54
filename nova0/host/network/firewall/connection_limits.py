"""Limits each project's share of the host's conntrack table."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256

from nova0.host.network.firewall.nft import Set, Table
from nova0.objects.network.topology import NetworkView

CHAIN = "limit_connections"
BUCKETS = 256  # The kernel scans a counter's list for each new connection, so a project has many short lists.


def table(views: Iterable[NetworkView], limit: int) -> Table:
    """Return the chain CHAIN, which drops a new connection of a project that has reached the limit.

    A connection counts for its local sender, or else for its local receiver. Unknown MAC addresses share one limit.
    """
    owners = {
        f'"{view.bridge}" . {mac.lower()}': f"connections_{sha256(port.project_id.encode()).hexdigest()[:24]}"
        for view in views
        for port in view.ports
        for mac in (port.mac, *(pair.mac for pair in port.pairs))
    }
    elements = (f"{key} : goto {name}" for key, name in owners.items())
    made = Table({"projects": Set.of("type ifname . ether_addr : verdict", elements)})
    made.chains[CHAIN] = [f"iifname . ether {side} vmap @projects" for side in ("saddr", "daddr")]
    made.chains[CHAIN].append("goto connections_other")
    for name in sorted({*owners.values(), "connections_other"}):
        made.sets[name] = Set(f"typeof ct id; flags dynamic; size {4 * BUCKETS}")
        made.chains[name] = [f"add @{name} {{ ct id & {BUCKETS - 1} ct count over {max(1, limit // BUCKETS)} }} drop"]
    return made
