"""Adds up the statistics of listeners across the processes and firewall rules that have served them."""

from __future__ import annotations

import time
from collections.abc import Collection

from msgspec import Struct, field
from msgspec.structs import asdict, replace

from nova0.objects.network.balancers import Statistics

MAX_COUNTER = 1 << 61
_ZERO = Statistics()


class Counters(Struct):
    """A source counts from zero. It is the PID of an HAProxy, or the ID of a UDP listener."""

    since: int = field(default_factory=lambda: time.time_ns() // 1000)
    sources: dict[str, dict[str, Statistics]] = {}
    finished: dict[str, Statistics] = {}

    def update(self, source: str, statistics: dict[str, Statistics]) -> None:
        """Record the current values of a source, by listener."""
        self.sources[source] = statistics

    def finish(self, source: str) -> None:
        """Keep the last values of a source that no longer exists."""
        for listener_id, last in self.sources.pop(source, {}).items():
            if last != _ZERO:
                total = _sum([self.finished.get(listener_id, _ZERO), last])
                self.finished[listener_id] = replace(total, active_connections=0)

    def totals(self, listener_ids: Collection[str]) -> dict[str, Statistics]:
        """Return the sums for these listeners. The others keep their values, because they may only be disabled."""
        parts = [self.finished, *self.sources.values()]
        return {one: _sum([part[one] for part in parts if one in part]) for one in listener_ids}


def _sum(parts: list[Statistics]) -> Statistics:
    return Statistics(**{name: min(sum(getattr(one, name) for one in parts), MAX_COUNTER) for name in asdict(_ZERO)})
