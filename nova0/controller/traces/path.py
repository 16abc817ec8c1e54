"""A request's path as it is shown: the spans of all machines on one axis of time."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(kw_only=True)
class Hop:
    """One span: `source` asks `target`; both are lanes. Times are of the controller's monotonic clock."""

    source: str
    target: str
    name: str
    host: str | None
    start: float
    end: float | None
    error: str | None


@dataclass(kw_only=True)
class RequestPath:
    """`hops`: at least one, in the order of their start. `started_at`: seconds since the epoch."""

    request_id: str
    trace_id: str | None
    started_at: float
    finished: bool
    missing: list[str]
    hops: list[Hop]

    def start_ms(self, hop: Hop) -> float:
        return round((hop.start - self.hops[0].start) * 1000, 3)

    def duration_ms(self, hop: Hop) -> float | None:
        return None if hop.end is None else round((hop.end - hop.start) * 1000, 3)


def counted(name: str, count: int) -> str:
    return name if count == 1 else f"{name} ({count} times)"
