"""Decides when a host has lost its load balancers, and moves them."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from itertools import compress

from gevent import socket
from gevent.pool import Pool

from nova0.controller.balancer import placement
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.store import Store
from nova0.controller.hosts import host_records
from nova0.controller.hosts.liveness import HostLiveness, unknown_status
from nova0.mesh.bus import Status
from nova0.mesh.settings import STANDARD_PORTS

# HAProxy outlives the agents, so a restart of an agent or of the controller must not move a load balancer.
RESTART_GRACE_S = 30.0
PROBE_PORT = STANDARD_PORTS[-1]  # Firewalls admit this last port of the mesh's range, and nothing listens on it.
PROBE_TIMEOUT_S, PROBE_ATTEMPTS = 0.3, 2


def replace_lost_hosts(store: Store, liveness: HostLiveness, uptime_s: float) -> int:
    """Move the load balancers of lost hosts, and return the number of changes. `uptime_s` is the controller's."""
    statuses, evicted = {one.host: one for one in liveness.all()}, set(liveness.evicted())
    alive = {host for host, one in statuses.items() if one.alive} - evicted

    def is_lost(host: str) -> bool:
        status = statuses.get(host) or unknown_status(host)
        silent_s = uptime_s if status.age_s is None else status.age_s
        return host not in alive and (host in evicted or status.status == Status.DOWN or silent_s > RESTART_GRACE_S)

    def read() -> tuple[set[str], dict[str, str]]:
        lost = {one.host for one in HostRow.where("TRUE", names=("host",)) if is_lost(one.host)}
        return lost, {
            host: address for host in lost - evicted if placement.names_on(host) and (address := _own_address(host))
        }

    lost, addresses = store.read(read)
    # A machine that runs without its agents keeps its floating IPs, so a takeover would interrupt working traffic.
    running = set(compress(addresses, Pool(100).map(_machine_answers, addresses.values())))
    repairs = partial(placement.repairs, alive, lost, running)
    return len(store.write(lambda: [write() for write in repairs()])) if store.read(repairs) else 0


def _own_address(host: str) -> str:
    """Return a host's cluster address, or an empty text if the host only simulates its networks."""
    if (state := host_records.state_of(HostRow.known("host", host))) is None:
        return ""
    own = {one.partition("/")[0] for one in (*state.ipv4_addresses, *state.ipv6_addresses)}
    return state.address if state.address in own else ""


def _machine_answers(address: str) -> bool:
    """Return whether a machine's kernel accepts or refuses a connection."""
    for _ in range(PROBE_ATTEMPTS):
        with suppress(OSError):
            with suppress(ConnectionRefusedError):
                socket.create_connection((address, PROBE_PORT), PROBE_TIMEOUT_S).close()
            return True
    return False
