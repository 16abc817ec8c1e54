"""Reports the Ceph pools that are full or have lost copies, and the servers whose volumes are in them.

Ceph makes a guest wait instead of failing its write, so the guest's host notices nothing. The check reads only what the
pool hosts have reported, and never waits for Ceph.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import msgspec

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records
from nova0.controller.services import Services
from nova0.objects.volume import Pool

MAX_NAMED = 10
_SERVERS = """
    SELECT DISTINCT instance.name, instance.uuid, instance.host, instance.vm_state FROM volume
    JOIN volume_attachment ON volume_attachment.volume_id = volume.id
    JOIN instance ON instance.uuid = volume_attachment.server_id
    WHERE volume.host = ? AND volume.backend = ? AND instance.deleted_at IS NULL
"""


class _State(NamedTuple):
    effect: str
    remedy: str
    blocks_guests: bool


_START = "start the missing Ceph daemons, which `ceph health detail` names"
_FREE = "add an OSD, raise the pool's quota, or delete volumes and snapshots (`nova0 volume list`, `ceph df`)"
_ADDON_START = "start or replace the hosts that `nova0 ceph status` names, and wait for the recovery"
_ADDON_REMEDIES = {_FREE: "run `nova0 ceph grow SIZE`, or delete volumes and snapshots (`nova0 volume list`)"}
_STATES = {
    "unreachable": _State("guests may hang", "start Ceph's monitors or repair the network, and see `ceph -s`", False),
    "down": _State("reads and writes hang", _START, True),
    "full": _State("writes hang", _FREE, True),
    "degraded": _State("another failure can stop it", _START, False),
    "nearly_full": _State("writes will hang when it fills", _FREE, False),
}


def issues(services: Services) -> list[Issue]:
    """Return an issue for each state of a pool, and one for each running server that the state blocks."""

    def transaction() -> list[Issue]:
        return [issue for reports in _ceph_pools() for issue in _of_pool(reports, services)]

    return services.store.read(transaction)


def _ceph_pools() -> list[list[tuple[str, Pool]]]:
    """Return the hosts and their reports for each pool. A host that has not reached its pool yet knows only a name."""
    reports = []
    for host, pools in host_records.reported("pools").items():
        with suppress(msgspec.MsgspecError):  # `nova0 doctor` names a host whose report cannot be read.
            reports += [(host, one) for one in msgspec.convert(pools, list[Pool])]
    known = {one.backend: one.shared for _, one in reports if one.shared and one.driver == "rbd"}
    by_pool = defaultdict(list)
    for host, one in reports:
        if one.driver == "rbd" or one.states:
            by_pool[one.shared or known.get(one.backend, one.backend)].append((host, one))
    return list(by_pool.values())


def _of_pool(reports: list[tuple[str, Pool]], services: Services) -> Iterator[Issue]:
    views = [set(one.states) for host, one in reports if services.hosts.is_alive(host)]
    states = set().union(*views)
    if not all("unreachable" in one for one in views):  # The fault is then that of a host, which `volumes` reports.
        states.discard("unreachable")
    if not states:
        return
    name = min(one.backend for _, one in reports)
    is_addon = any(one.is_replicated for _, one in reports)
    servers = sorted({tuple(row) for host, one in reports for row in DATABASE.rows(_SERVERS, (host, one.backend))})
    named = ", ".join(row[0] for row in servers[:MAX_NAMED]) or "none"
    named += f" and {len(servers) - MAX_NAMED} more" if servers[MAX_NAMED:] else ""
    for key in (one for one in _STATES if one in states):
        state, words = _STATES[key], key.replace("_", " ")
        yield Issue(
            f"pool {name}",
            f"the Ceph pool is {words}, so {state.effect}; affected servers: {named}",
            _ADDON_REMEDIES.get(state.remedy, _ADDON_START) if is_addon else state.remedy,
            key=key,
            title=f"Ceph pool {name} is {words}: {state.effect}",
        )
        for server, uuid, host, vm_state in servers if state.blocks_guests else ():
            if vm_state == "active":
                yield Issue(
                    host or f"pool {name}",
                    f"server {server} has a volume in a pool that is {words}, so {state.effect}",
                    "it continues when an administrator has repaired the pool, which `nova0 doctor` names",
                    server=uuid,
                    key=f"{name} {key}",
                    title=f"Server {server} cannot write to its volume: the Ceph pool is {words}",
                )
