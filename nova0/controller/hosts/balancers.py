"""The hooks through which the conductor reaches the load balancer service, which is loaded only if it is in use."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from nova0.controller.db.store import Store
from nova0.controller.hooks import Hook, load_if_used
from nova0.controller.hosts.liveness import HostLiveness, unknown_status
from nova0.mesh.bus import Status
from nova0.objects.network.balancers import BalancerState, BalancerView

# The first argument of each is a host's name. The path is the state directory.
REVISIONS: Hook[[str], dict[str, int]] = Hook("balancer_revisions")
VIEW: Hook[[str, str, Path], BalancerView | None] = Hook("balancer_view")
REPORT: Hook[[str, list[BalancerState]], None] = Hook("balancer_report")
NAMES: Hook[[str], dict[str, str]] = Hook("balancer_names")
# balancer/placement.py describes these two.
REPAIRS: Hook[[set[str], Callable[[str], bool]], list[Callable[[], object]]] = Hook("balancer_repairs")
DRAIN: Hook[[str, str, set[str]], str] = Hook("balancer_drain")

# HAProxy outlives the agents, so a restart of an agent or of the controller must not move a load balancer.
RESTART_GRACE_S = 30.0


def revisions(store: Store, host: str) -> dict[str, int]:
    """Return the revisions of a host's load balancers. A host calls this before the other hooks are needed."""
    return store.read(lambda: REVISIONS.one(host)) if load_if_used(store, "balancer") else {}


def replace_lost_hosts(store: Store, liveness: HostLiveness, uptime_s: float) -> int:
    """Move the load balancers of lost hosts, and return the number of changes. `uptime_s` is the controller's."""
    if not load_if_used(store, "balancer"):
        return 0
    statuses, evicted = {one.host: one for one in liveness.all()}, set(liveness.evicted())
    alive = {host for host, one in statuses.items() if one.alive} - evicted

    def is_lost(host: str) -> bool:
        status = statuses.get(host) or unknown_status(host)
        silent_s = uptime_s if status.age_s is None else status.age_s
        return host not in alive and (host in evicted or status.status == Status.DOWN or silent_s > RESTART_GRACE_S)

    if not store.read(lambda: REPAIRS.one(alive, is_lost)):
        return 0
    return len(store.write(lambda: [write() for write in REPAIRS.one(alive, is_lost)]))
