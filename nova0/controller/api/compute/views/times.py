"""Times as the compute API writes them."""

from __future__ import annotations

import datetime
import math
from functools import lru_cache

from nova0.controller.formats.times import seconds_of

_EPOCH = datetime.datetime(1970, 1, 1)


@lru_cache(4096)  # clients poll, and three times were a tenth of a server's view
def seconds_z(at: float | None) -> str | None:
    """2026-08-01T10:00:00Z: `created` and `updated` of servers."""
    return None if at is None else _utc(at).isoformat("T", "seconds") + "Z"


@lru_cache(4096)
def micro(at: float | None) -> str | None:
    """2026-08-01T10:00:00.000000, no zone: everything else."""
    return None if at is None else _utc(at).isoformat("T", "microseconds")


def parse(text: str) -> float:
    """Seconds since the epoch from ISO 8601; without a zone it is UTC. Raises ValueError."""
    return seconds_of(text.strip())


def until(text: str) -> float:
    """The end of the second in which a time as `parse` reads it lies. Servers tell their times in whole seconds, so
    what changed in that second counts as changed by then."""
    return math.floor(parse(text)) + 1.0


def _utc(at: float) -> datetime.datetime:
    """Without a zone: `isoformat` then writes none, in a third of the time of `strftime`."""
    return _EPOCH + datetime.timedelta(0, at)
