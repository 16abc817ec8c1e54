"""Metrics of servers: their hosts' counters, asked for at an interval, as rates in this process's memory."""

from __future__ import annotations

import logging
import math
import struct
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import gevent
from gevent.pool import Pool
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.changes.batch import change
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, Topic
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.objects.diagnostics import GuestCounters
from nova0.rpcapi.compute import ComputeAPI
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)
KEPT, KEPT_S = 60, 3600.0  # samples of one server, and for how long
LIVE_INTERVAL_S = 5  # The interval for a server whose graphs are open.
AT_ONCE = 64  # hosts that are being asked
_LIVING = "SELECT uuid, host, project_id FROM instance WHERE deleted_at IS NULL"
_SUMS = ("disk_read_bytes", "disk_write_bytes", "net_rx_bytes", "net_tx_bytes")
_VALUES = ("cpu_percent", "memory_mib", *(f"{name}_per_s" for name in _SUMS))
_SAMPLE = struct.Struct(f"d{len(_VALUES)}f")  # when, and the values; NaN: unknown

declare(
    [
        cfg.IntOpt(
            "server_metrics_interval",
            default=60,
            min=0,
            help="Seconds between samples of each server's CPU, memory, disk and network usage. 0 disables sampling. "
            f"The controller keeps the last {KEPT} samples, which is one hour by default.",
        ),
    ]
)


class _Ring:
    """The samples of one server, 2 KiB in all, and the counters from which the next is reckoned."""

    __slots__ = ("_last", "samples")

    def __init__(self) -> None:
        self.samples = b""
        self._last: tuple[str, float, GuestCounters] | None = None

    @property
    def sampled_at(self) -> float:
        """Return the monotonic time of the last sample."""
        return self._last[1] if self._last else -math.inf

    def add(self, host: str, counters: GuestCounters, at: float | None = None) -> None:
        now = at or time.monotonic()
        host_before, then, before = self._last or ("", now, counters)
        self._last = host, now, counters
        if host != host_before or now <= then or (counters.cpu_ns or math.inf) < (before.cpu_ns or 0):
            before = GuestCounters()  # another process runs it, whose counters began again

        def rate(name: str) -> float:
            new, old = getattr(counters, name), getattr(before, name)
            return math.nan if new is None or old is None or new < old else (new - old) / (now - then)

        busy = rate("cpu_ns") / 1e7 / max(counters.vcpus, 1)
        memory = math.nan if counters.memory_mib is None else counters.memory_mib
        sample = _SAMPLE.pack(time.time(), 100.0 if busy > 100 else busy, memory, *map(rate, _SUMS))
        self.samples = self.samples[-(KEPT - 1) * _SAMPLE.size :] + sample


def _samples(ring: _Ring | None, max_age_s: float) -> list[dict[str, Any]]:
    oldest = time.time() - max_age_s
    return [
        {"at": round(at, 3)}
        | {name: None if math.isnan(one) else round(one, 2) for name, one in zip(_VALUES, values, strict=True)}
        for at, *values in _SAMPLE.iter_unpack(ring.samples if ring else b"")
        if at >= oldest
    ]


class ServerMetrics:
    """`alive`: the hosts that are worth asking."""

    def __init__(self, store: Store, bus: Bus, alive: Callable[[], set[str]]) -> None:
        self._store, self._bus, self._alive = store, bus, alive
        self._rings: dict[str, _Ring] = {}
        self._live_rings: dict[str, _Ring] = {}
        self._live_counters: dict[str, tuple[float, dict[str, GuestCounters]]] = {}  # The last answer of each host.
        self._asking = Pool(AT_ONCE)
        self._greenlet: gevent.Greenlet | None = None

    def start(self) -> None:
        if CONF.server_metrics_interval:
            self._greenlet = gevent.spawn(self._run, CONF.server_metrics_interval)

    def stop(self) -> None:
        if self._greenlet is not None:
            self._greenlet.kill()
        self._asking.kill()

    def of(self, uuid: str) -> dict[str, Any]:
        """As the API shows them, the oldest first."""
        return {"interval_s": CONF.server_metrics_interval, "samples": _samples(self._rings.get(uuid), KEPT_S)}

    def live(self, host: str, uuid: str) -> dict[str, Any]:
        """Sample a server now, and return its recent samples. A host is asked at most once in half an interval."""
        interval_s, now = min(LIVE_INTERVAL_S, CONF.server_metrics_interval), time.monotonic()
        self._live_rings = {id: one for id, one in self._live_rings.items() if now - one.sampled_at < KEPT * interval_s}
        self._live_counters = {name: one for name, one in self._live_counters.items() if now - one[0] < interval_s / 2}
        if interval_s and host not in self._live_counters and host in self._alive():
            self._live_counters[host] = (now, {})
            with suppress(MeshError):
                counted = self._bus.stub(ComputeAPI, host).counters()
                self._live_counters[host] = (time.monotonic(), counted)
        at, counted = self._live_counters.get(host, (now, {}))
        if uuid in counted and (ring := self._live_rings.setdefault(uuid, _Ring())).sampled_at < at:
            ring.add(host, counted[uuid], at)
        live, periodic = (_samples(one.get(uuid), KEPT * interval_s) for one in (self._live_rings, self._rings))
        earlier = [one for one in periodic if not live or one["at"] < live[0]["at"]]
        if earlier and live and live[0]["cpu_percent"] is None:  # The first sample has no rates, and would be a gap.
            del live[0]
        return {"interval_s": interval_s, "samples": earlier + live}

    def sample(self) -> None:
        """Ask each host that has servers, in the background, and forget the servers that are gone."""
        rows = self._store.read(lambda: DATABASE.rows(_LIVING))
        placed: dict[str, dict[str, str]] = defaultdict(dict)
        for uuid, host, project_id in rows:
            placed[host][uuid] = project_id
        for uuid in self._rings.keys() - {row[0] for row in rows}:
            del self._rings[uuid]
        for host in placed.keys() & self._alive():
            self._asking.spawn(self._ask, host, placed[host])

    def _ask(self, host: str, projects: dict[str, str]) -> None:
        """`projects`: of the servers that are placed there. What it says of others is ignored."""
        try:
            counted = self._bus.stub(ComputeAPI, host).counters()
        except MeshError as error:
            LOG.debug("%s: no metrics of its servers: %s", host, error)
            return
        own = counted.keys() & projects.keys()
        for uuid in own:
            let_others()  # there may be ten thousand
            self._rings.setdefault(uuid, _Ring()).add(host, counted[uuid])
        for project_id in {projects[uuid] for uuid in own}:
            self._store.publish(Topic.CHANGES, change("metrics", project_id))

    def _run(self, interval_s: int) -> None:
        while True:
            gevent.sleep(interval_s)
            try:
                self.sample()
            except Exception:
                LOG.exception("sampling the servers' metrics failed; retrying in %d s", interval_s)
