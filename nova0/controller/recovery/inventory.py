"""Asks every host which servers and volumes it has."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import gevent
from gevent.pool import Pool

from nova0.controller.compute.hosts.reports import HIGHEST_ADOPTED
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.recovery import adoption
from nova0.controller.volume import orders
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import BadArguments, MeshError, UnknownMethod, Unreachable
from nova0.objects.recovery import ServerCopy, VolumeCopy
from nova0.objects.volume import Volume
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI

T = TypeVar("T")
MAX_CONCURRENT = 50
MAX_PAGES = 500
RECONNECT_TIMEOUT_S = 15.0  # A restore has usually just restarted the controller.
RETRY_INTERVAL_S = 0.25


class Inventory:
    """Holds the hosts' answers. Creating an instance makes the calls."""

    def __init__(self, context: OperationContext) -> None:
        self._context, self._started_at = context, now()
        self.servers: dict[str, dict[str, ServerCopy]] = defaultdict(dict)  # server ID -> host -> copy
        self.volumes: dict[str, list[tuple[str, VolumeCopy]]] = defaultdict(list)  # volume ID -> (host, copy)
        self.answered: set[str] = set()
        self.ahead: set[str] = set()  # These hosts have seen a newer or a different store.
        self.failed: dict[str, str] = {}  # host -> reason
        self._details = adoption.load(context.state_dir)
        forced_down = context.store.read(lambda: {row.host: row.forced_down for row in HostRow.select()})
        alive = context.liveness.alive()
        self.evicted = set(context.liveness.evicted()) - alive
        gone = ({host for host, down in forced_down.items() if down} - alive) | self.evicted
        self._ids, self._in_shared_pools = context.store.read(self._stored_volumes)
        Pool(MAX_CONCURRENT).map(self._ask, sorted((set(forced_down) | alive) - gone))

    def details(self, id: str, project_id: str) -> adoption.Details | None:
        """Return what the replaced database knew about a newer resource, if it agrees with the host on the owner."""
        found = self._details.get(id)
        return found if found and found.project_id == project_id else None

    def is_busy(self, subject: str) -> bool:
        """In a transaction, return whether an operation may have changed the subject since the hosts answered."""
        condition = f"subject = ? AND (state IN {UNFINISHED} OR finished_at BETWEEN ? AND ?)"
        return bool(OperationRow.where(condition, subject, self._started_at, now()))

    def _stored_volumes(self) -> tuple[dict[str, str], list[tuple[str | None, Volume]]]:
        rows = list(VolumeRow.select())
        shared = {(view.host, view.pool.backend) for view in pools.everything(lambda _: True) if view.pool.shared}
        in_shared = [(row.host, orders.on_the_wire(row)) for row in rows if (row.host, row.backend) in shared]
        return {row.id_in_pool: row.id for row in rows}, in_shared

    def _ask(self, host: str) -> None:
        deadline = time.monotonic() + RECONNECT_TIMEOUT_S
        try:
            while time.monotonic() < deadline:
                with suppress(Unreachable):
                    return self._collect(host)
                gevent.sleep(RETRY_INTERVAL_S)
            self._collect(host)
        except UnknownMethod:
            self.failed[host] = "the host runs an older release of nova0, so upgrade it"
        except MeshError as error:
            self.failed[host] = error.message

    def _collect(self, host: str) -> None:
        compute, storage = self._context.bus.stub(ComputeAPI, host), self._context.bus.stub(VolumeAPI, host)
        is_ahead = compute.has_seen_newer_store()
        for expected_on, volume in self._in_shared_pools:
            if expected_on == host:
                storage.exists(volume)  # A host that has taken over a pool has no records of its volumes yet.
        servers = _all_pages(compute.server_copies, lambda copy: copy.guest.uuid)
        volumes = _all_pages(storage.volume_copies, lambda copy: copy.volume.id)
        if not all(map(_is_plausible, servers)) or any(
            one.volume.generation > orders.HIGHEST_ADOPTED for one in volumes
        ):
            raise BadArguments("the host has sent an invalid list of its servers or volumes")
        self.answered.add(host)
        if is_ahead:
            self.ahead.add(host)
        for server in servers:
            self.servers[server.guest.uuid][host] = server
        for copy in volumes:
            label, id_in_pool = copy.volume.label, copy.volume.id
            self.volumes[label.id if label else self._ids.get(id_in_pool, id_in_pool)].append((host, copy))


def _is_plausible(copy: ServerCopy) -> bool:
    instance = copy.instance
    matches = instance is None or (instance.uuid == copy.guest.uuid and instance.number <= HIGHEST_ADOPTED)
    return matches and copy.guest.generation <= HIGHEST_ADOPTED


def _all_pages(page_after: Callable[[str | None], list[T]], id_of: Callable[[T], str]) -> list[T]:
    found: list[T] = []
    for _ in range(MAX_PAGES):
        if not (page := page_after(id_of(found[-1]) if found else None)):
            return found
        found += page
    raise BadArguments(f"the host's list has more than {MAX_PAGES} pages")
