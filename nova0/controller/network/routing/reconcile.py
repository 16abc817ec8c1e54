"""Candidates and floating addresses follow the hosts as they come, go and change their networks."""

from __future__ import annotations

from functools import partial

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.network.routing import candidates, floating
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.services import Hosts

AT_ONCE = 100  # routers, and floating addresses, changed in one transaction
_IN_USE = 'SELECT DISTINCT "external_network_id" FROM "router" WHERE "external_network_id" IS NOT NULL'


def tend(store: Store, hosts: Hosts, *, silent_is_down: bool) -> int:
    """How many routers and floating addresses were changed. Nothing is written where nothing is due."""
    count = 0
    for (network_id,) in store.read(lambda: list(DATABASE.rows(_IN_USE, ()))):
        liveness = Liveness.of(hosts, silent_is_down=silent_is_down)
        if store.read(partial(_is_due, network_id, liveness)):
            while some := store.write(partial(_mend_some, network_id, liveness)):
                count += some
    return count


def _is_due(network_id: str, liveness: Liveness) -> bool:
    on = candidates.hosts_on(network_id)
    return bool(candidates.due(network_id, on, liveness) or floating.misplaced(network_id, on))


def _mend_some(network_id: str, liveness: Liveness) -> int:
    on = candidates.hosts_on(network_id)
    routers = list(candidates.due(network_id, on, liveness).items())[:AT_ONCE]
    for router_id, choice in routers:
        candidates.keep(router_id, choice)
    ports = floating.misplaced(network_id, on)[:AT_ONCE]
    floating.follow(ports)
    return len(routers) + len(ports)
