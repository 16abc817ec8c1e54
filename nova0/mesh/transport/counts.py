"""What one node counts of its own work. The hot path only adds to integers here; `telemetry` tells the sums."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from nova0.mesh.errors import kind_of
from nova0.metrics import Family, Tally, Traffic

MOST_ASKED = 1000  # methods of other nodes counted apart; the names may come from a person's command line
OTHER = ("other", "other")


@dataclass(slots=True, eq=False)
class Counts:
    """Written by the parts of one node, all on its loop."""

    asked: dict[tuple[str, str], Tally] = field(default_factory=dict)  # (topic, method) -> calls this node made
    refused_calls: dict[str, int] = field(default_factory=dict)  # kind of error -> calls that ran nothing
    calls: Traffic = field(default_factory=Traffic)  # bytes and frames of calls and answers
    casts: Traffic = field(default_factory=Traffic)  # and of heartbeats
    streams: Traffic = field(default_factory=Traffic)
    casts_dropped: int = 0
    gaps: int = 0
    links_up: int = 0
    links_cut: int = 0
    reconnects: int = 0
    stalls: int = 0
    stalled_s: float = 0.0
    started_at: float = field(default_factory=time.monotonic)
    more_families: Callable[[], list[Family]] = list  # The process can add metrics of its own.
    usage_families: Callable[[], list[Family]] = list  # A controller adds the resource usage of the hosts.
    listener_families: Callable[[], list[Family]] = list  # Only the HTTP listener serves these, and not the mesh.

    def calls_to(self, topic: str, method: str) -> Tally:
        tally = self.asked.get((topic, method))
        if tally is None:
            key = (topic, method) if len(self.asked) < MOST_ASKED else OTHER
            tally = self.asked.setdefault(key, Tally())
        return tally

    def refuse(self, error: BaseException) -> None:
        kind = kind_of(error)
        self.refused_calls[kind] = self.refused_calls.get(kind, 0) + 1

    def stalled(self, seconds: float) -> None:
        """The event loop was blocked for so long."""
        self.stalls += 1
        self.stalled_s += seconds
