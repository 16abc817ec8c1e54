"""Samples the resource usage of hosts, servers and volumes, and keeps its history. See usage_history/DESIGN.md."""

from __future__ import annotations

import logging
import os
import random
import shutil
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import gevent
from gevent.lock import RLock
from gevent.pool import Pool
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute.usage_history import archive, full_disks, prometheus, samples
from nova0.controller.compute.usage_history.archive import RANGES, Row
from nova0.controller.compute.usage_history.samples import MAX_SAMPLES, Ring
from nova0.controller.db.changes.batch import change
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, StoreDamaged, StoreUnavailable, Topic
from nova0.controller.health.issues import METRICS_TIMEOUT_S, Issue
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.metrics import Family
from nova0.objects.diagnostics import GuestCounters
from nova0.objects.errors import NotSupported
from nova0.rpcapi.compute import ComputeAPI
from nova0.system.threads import let_others, offload

LOG = logging.getLogger(__name__)
DIRECTORY = "history"
SERVERS, VOLUMES, HOSTS = "servers", "volumes", "hosts"
KEPT_S = 3600.0
LIVE_INTERVAL_S = 5  # The interval for a server whose graphs are open.
IDLE_INTERVAL_S = 60  # Without sampling, the history of deleted objects is still removed.
SAVE_INTERVAL_S = 900
SAMPLES_AFTER_SAVE = 5  # A live graph begins with these.
FILES_PER_BATCH = 50
MAX_CONCURRENT_HOSTS = 64
_SERVERS = "SELECT uuid, host, project_id FROM instance WHERE deleted_at IS NULL"
_ATTACHMENTS = """
    SELECT id, volume_id, server_id FROM volume_attachment
    WHERE device IS NOT NULL AND replaces IS NULL ORDER BY created_at
"""

declare(
    [
        cfg.IntOpt(
            "server_metrics_interval",
            default=60,
            min=0,
            help="Seconds between samples of the CPU, memory, disk and network usage of each server, volume and host. "
            "The controller keeps a year of averages. 0 disables sampling, and with it the warnings about full disks "
            "of hosts and servers.",
        ),
        cfg.BoolOpt(
            "export_server_metrics",
            default=False,
            help="Add series for each server and volume, labeled by ID, to the controller's metrics_listen address. "
            "That listener has no authentication.",
        ),
    ]
)


class _Server(NamedTuple):
    project_id: str
    volumes: dict[str, str]  # The keys are attachment IDs.


class ServerMetrics:
    """Implements `services.Usage`. `alive` returns the hosts that can be called."""

    def __init__(self, store: Store, bus: Bus, alive: Callable[[], set[str]], state_dir: Path) -> None:
        self._store, self._bus, self._alive, self._directory = store, bus, alive, state_dir / DIRECTORY
        self._rings: dict[str, Ring] = {}
        self._kinds: dict[str, dict[str, Ring]] = {SERVERS: self._rings, VOLUMES: {}, HOSTS: {}}
        self._existing: dict[str, set[str]] = {}  # The IDs of each kind, as of the last round.
        self._live_rings: dict[str, Ring] = {}
        self._live_counters: dict[str, tuple[float, dict[str, GuestCounters]]] = {}  # The last answer of each host.
        self._disks = full_disks.FullDisks(store, state_dir, bus.host)
        self._files = RLock()  # A reader must find each sample either in the file or among the unsaved ones.
        self._asking = Pool(MAX_CONCURRENT_HOSTS)
        self._greenlet: gevent.Greenlet | None = None

    def start(self) -> None:
        self._disks.load()
        self._greenlet = gevent.spawn(self._run, CONF.server_metrics_interval or IDLE_INTERVAL_S)

    def stop(self) -> None:
        """Stop sampling, and write the buffered samples."""
        with self._files:
            if self._greenlet is not None:
                self._greenlet.kill()
            self._asking.kill()
            try:
                self.save(everything=True)
            except OSError as error:
                LOG.warning("the last minutes of the usage history are lost: %s", error)

    def clear(self) -> None:
        """Delete all history, after the contents of the store were replaced."""
        with self._files:
            self._asking.kill()
            for rings in (*self._kinds.values(), self._live_rings):
                rings.clear()
            offload(shutil.rmtree, self._directory, ignore_errors=True)
        self._disks.load()

    def of(self, uuid: str) -> dict[str, Any]:
        """Return a server's basic values of the last hour, oldest first."""
        found = [samples.view(row, samples.BASIC_VALUES) for row in self._last_hour(SERVERS, uuid)]
        return {"interval_s": CONF.server_metrics_interval, "samples": found}

    def live(self, host: str, uuid: str) -> dict[str, Any]:
        """Sample a server now, and return its basic values of the last minutes."""
        found = [samples.view(row, samples.BASIC_VALUES) for row in self._live_rows(host, uuid)]
        return {"interval_s": min(LIVE_INTERVAL_S, CONF.server_metrics_interval), "samples": found}

    def history(self, kind: str, id: str, span: str, host: str = "") -> dict[str, Any]:
        interval_s, ring = CONF.server_metrics_interval, self._kinds[kind].get(id)
        if span == "live":
            interval_s, rows = min(LIVE_INTERVAL_S, interval_s), self._live_rows(host, id)
        elif span == "hour":
            rows = self._last_hour(kind, id)
        else:
            interval_s, rows = max(RANGES[span].step_s, interval_s), self._averages(kind, id, span)
        counters = ring and _fresh(ring)
        return {
            "interval_s": interval_s,
            "samples": [samples.view(row) for row in rows],
            "until": round(time.time(), 3),
            "current": self.current(kind, [id]).get(id),
            "file_systems": [
                {"path": one.path, "used_bytes": one.used_bytes, "total_bytes": one.total_bytes}
                for one in (counters.file_systems if counters and kind == SERVERS else ())
            ],
        }

    def current(self, kind: str, ids: Collection[str]) -> dict[str, dict[str, Any]]:
        found = {}
        for id in ids:
            let_others()
            if (ring := self._kinds[kind].get(id)) and _fresh(ring):
                found[id] = samples.view(ring.rows(1)[0])
        return found

    def full_disks(self) -> list[Issue]:
        return self._disks.current()

    def host_families(self) -> list[Family]:
        """Return the series of hosts and pools. Those of pools are empty if the database does not answer in time."""
        reports: dict[str, full_disks.StorageReport] = {}
        with suppress(StoreUnavailable, StoreDamaged), gevent.Timeout(METRICS_TIMEOUT_S / 2, False):
            reports = self._store.read(full_disks.storage_reports)
        return [*prometheus.of_objects("host", self._labeled(HOSTS, "host")), *prometheus.of_pools(reports)]

    def server_families(self) -> list[Family]:
        servers, volumes = self._labeled(SERVERS, "server"), self._labeled(VOLUMES, "volume")
        return [*prometheus.of_objects("server", servers), *prometheus.of_objects("volume", volumes)]

    def run_once(self) -> None:
        """Begin a round of samples, and do the writes that are due. Raise the errors of the files and of the store."""
        self.sample()
        self._disks.save()
        try:
            self._remove_deleted()
        finally:
            self.save()

    def sample(self) -> None:
        """Request the counters of each host in the background, and forget the objects that are gone."""
        queries = (_SERVERS, _ATTACHMENTS, "SELECT id FROM volume", "SELECT host FROM host")
        servers, attachments, volumes, hosts = self._store.read(lambda: [DATABASE.rows(one) for one in queries])
        attached: dict[str, dict[str, str]] = defaultdict(dict)
        seen: set[str] = set()
        for id, volume, server in attachments:
            if volume not in seen:  # A multiattach volume has the figures of its first server.
                attached[server][id] = volume
                seen.add(volume)
        placed: dict[str, dict[str, _Server]] = {host: {} for (host,) in hosts}
        for uuid, host, project_id in servers:
            if host in placed:
                placed[host][uuid] = _Server(project_id, attached[uuid])
        self._existing = {SERVERS: {row[0] for row in servers}, VOLUMES: {id for (id,) in volumes}, HOSTS: set(placed)}
        for kind, rings in self._kinds.items():
            for id in rings.keys() - self._existing[kind]:
                del rings[id]
        self._live_rings = {id: one for id, one in self._live_rings.items() if _fresh(one)}
        if not CONF.server_metrics_interval:
            placed = {}
        self._disks.retain(set(placed).union(*placed.values()))
        for host in placed.keys() & self._alive():
            self._asking.spawn(self._ask, host, placed[host])

    def save(self, everything: bool = False) -> None:
        """Write the samples that are due. Raise the first OSError after all files were tried."""
        now, errors = time.monotonic(), []
        due = [
            (self._directory / kind / id, ring)
            for kind, rings in self._kinds.items()
            for id, ring in rings.items()
            if ring.unsaved and (everything or ring.save_at <= now)
        ]
        for start in range(0, len(due), FILES_PER_BATCH):
            with self._files:
                batch = [(path, ring, ring.rows(ring.unsaved)) for path, ring in due[start : start + FILES_PER_BATCH]]
                for (_, ring, rows), error in zip(batch, offload(_append_all, batch), strict=True):
                    if error:
                        errors.append(error)
                    else:
                        ring.unsaved, ring.save_at = max(ring.unsaved - len(rows), 0), now + _save_interval_s()
                        ring.keep(max(ring.unsaved, SAMPLES_AFTER_SAVE))
        if errors:
            raise errors[0]

    def _remove_deleted(self) -> None:
        def remove() -> None:
            for kind, ids in self._existing.items():
                with suppress(FileNotFoundError):
                    for name in set(os.listdir(self._directory / kind)) - ids:
                        os.unlink(self._directory / kind / name)

        with self._files:
            offload(remove)

    def _ask(self, host: str, servers: dict[str, _Server]) -> None:
        stub = self._bus.stub(ComputeAPI, host)
        try:
            self._record_servers(host, servers, stub.counters() if servers else {})
        except NotSupported:
            pass
        except MeshError as error:
            LOG.debug("%s: no metrics of its servers: %s", host, error)
        try:
            own = stub.host_counters()
        except MeshError as error:  # A host of an earlier release lacks the method.
            LOG.debug("%s: no metrics of the host: %s", host, error)
        else:
            self._add(HOSTS, host, host, own)
            self._disks.observe_host(host, own.file_systems[:1])
        with suppress(StoreUnavailable):  # `run_once` tries again, and raises.
            self._disks.save()

    def _record_servers(self, host: str, servers: dict[str, _Server], counted: dict[str, GuestCounters]) -> None:
        """Record the counters of the servers that are placed on the host, and ignore all others."""
        for uuid, server in servers.items():
            let_others()
            one = counted.get(uuid)
            self._add(SERVERS, uuid, host, one)
            for attachment_id, volume in server.volumes.items():
                self._add(VOLUMES, volume, host, one and samples.of_volume(one, attachment_id))
            self._disks.observe_server(host, uuid, one.file_systems if one else (), server.volumes)
        for project_id in {servers[uuid].project_id for uuid in counted.keys() & servers.keys()}:
            self._store.publish(Topic.CHANGES, change("metrics", project_id))

    def _add(self, kind: str, id: str, host: str, counters: GuestCounters | None) -> None:
        rings = self._kinds[kind]
        if counters:
            if id not in rings:  # The random delay spreads the writes.
                rings[id] = Ring(time.monotonic() + _save_interval_s() * random.uniform(0.5, 1))  # noqa: S311
            rings[id].add(host, counters)
        elif id in rings:
            rings[id].counters = None

    def _labeled(self, kind: str, label: str) -> Iterator[tuple[dict[str, str], GuestCounters]]:
        return (({label: id}, one) for id, ring in list(self._kinds[kind].items()) if (one := _fresh(ring)))

    def _averages(self, kind: str, id: str, span: str) -> list[Row]:
        with self._files:
            ring = self._kinds[kind].get(id)
            unsaved = ring.rows(ring.unsaved) if ring else []
            return offload(archive.read, self._directory / kind / id, RANGES[span], time.time(), unsaved)

    def _recent(self, ring: Ring | None, max_age_s: float) -> list[Row]:
        now = time.time()
        rows = [row for row in (ring.rows() if ring else ()) if now - max_age_s <= row[0] <= now]
        return sorted(rows, key=lambda row: row[0])  # The clock may have been set back.

    def _last_hour(self, kind: str, id: str) -> list[Row]:
        """Return the samples in memory, preceded by the averages of the earlier minutes."""
        averages, recent = self._averages(kind, id, "hour"), self._recent(self._kinds[kind].get(id), KEPT_S)
        oldest, end = time.time() - KEPT_S, recent[0][0] - RANGES["hour"].step_s if recent else time.time()
        return [row for row in averages if oldest <= row[0] <= end] + recent

    def _live_rows(self, host: str, uuid: str) -> list[Row]:
        """Sample a server, and return its recent samples. A host is called at most once in half an interval."""
        interval_s, now = min(LIVE_INTERVAL_S, CONF.server_metrics_interval), time.monotonic()
        self._live_counters = {name: one for name, one in self._live_counters.items() if now - one[0] < interval_s / 2}
        if interval_s and host not in self._live_counters and host in self._alive():
            self._live_counters[host] = (now, {})
            with suppress(MeshError):
                counted = self._bus.stub(ComputeAPI, host).counters()
                self._live_counters[host] = (time.monotonic(), counted)
        at, counted = self._live_counters.get(host, (now, {}))
        if uuid in counted and (ring := self._live_rings.setdefault(uuid, Ring())).sampled_at < at:
            ring.add(host, counted[uuid], at)
        live, periodic = (
            self._recent(one.get(uuid), MAX_SAMPLES * interval_s) for one in (self._live_rings, self._rings)
        )
        earlier = [row for row in periodic if not live or row[0] < live[0][0]]
        if earlier and live and samples.view(live[0])["cpu_percent"] is None:  # Without rates, it would be a gap.
            del live[0]
        return earlier + live

    def _run(self, interval_s: int) -> None:
        while True:
            gevent.sleep(interval_s)
            try:
                with self._bus.tasks.run("record the usage history"):
                    self.run_once()
            except Exception:
                LOG.exception("recording the usage history failed; retrying in %d s", interval_s)


def _fresh(ring: Ring) -> GuestCounters | None:
    """Return the last counters, unless the object has stopped or its host no longer answers."""
    max_age_s = 3 * max(CONF.server_metrics_interval, LIVE_INTERVAL_S)
    return ring.counters if time.monotonic() - ring.sampled_at < max_age_s else None


def _save_interval_s() -> float:
    """Return an interval within which a ring cannot overflow."""
    return float(min(SAVE_INTERVAL_S, CONF.server_metrics_interval * MAX_SAMPLES * 0.75))


def _append_all(batch: list[tuple[Path, Ring, list[Row]]]) -> list[OSError | None]:
    errors: list[OSError | None] = []
    for path, _, rows in batch:
        try:
            archive.append(path, rows)
            errors.append(None)
        except OSError as error:
            errors.append(OSError(error.errno, error.strerror, str(path)))
    return errors
