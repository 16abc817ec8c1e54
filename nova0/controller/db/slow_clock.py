"""The retention clock, by which rows, objects and expired servers age.

It follows the system clock at no more than four times the real pace, so a clock that is a year ahead for a day ages
nothing by more than four days. It makes up for downtime at the same pace. It waits while the system clock is behind it.
"""

from __future__ import annotations

import time

import peewee

from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import FactRow, OperationRow
from nova0.controller.db.store import after_commit
from nova0.system.clock import EARLIEST_TIME, boot_id, ticks

PACE = 4.0
_NAME = "ageing_clock"
_ADVANCED = "ageing_clock_advanced"  # This fact has the boot ID and the uptime of the last advance.


class SlowClock:
    """One for each controller process; what it shows is kept in the store."""

    def __init__(self) -> None:
        self._asked_at = time.clock_gettime(time.CLOCK_BOOTTIME)

    def now(self) -> float:
        """Advance the clock in a transaction, and return its time or the system time, whichever is earlier."""
        asked_at = time.clock_gettime(time.CLOCK_BOOTTIME)
        passed = asked_at - self._asked_at
        after_commit(lambda: setattr(self, "_asked_at", asked_at))
        before = shown()
        believed = min(now(), before + PACE * passed)
        FactRow.put(name=_NAME, value=max(before, believed))
        FactRow.put(name=_ADVANCED, value=[boot_id(), asked_at])
        return believed


def shown() -> float:
    """Return the clock's time in a transaction. It starts at the last operation, and ignores an unset clock."""
    row = FactRow.get_or_none(FactRow.name == _NAME)
    if row is not None and isinstance(row.value, int | float) and row.value >= EARLIEST_TIME:
        return float(row.value)
    last = OperationRow.select(peewee.fn.MAX(OperationRow.created_at)).scalar()
    return min(now(), float(last)) if last is not None and last >= EARLIEST_TIME else now()


def lag_s() -> float:
    """Return in a transaction how far the clock is behind the system time. The result is negative if it is ahead.

    The time since the last advance does not count, because a machine that was suspended catches up at the next one.
    """
    lag, row = now() - shown(), FactRow.one("name", _ADVANCED)
    passed = ticks() - row.value[1] if row and row.value[0] == boot_id() else 0.0
    return lag - min(max(lag, 0.0), max(passed, 0.0))


def synchronize() -> None:
    """Set the clock to the system time in a transaction."""
    FactRow.put(name=_NAME, value=now())
