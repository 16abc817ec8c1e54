"""Long polling: a request for a server whose operation has just begun is answered when that has ended.

Clients that wait for a server look once and then sleep for seconds. Held for a moment, that first look ends their
waiting. What is answered is true as ever, only later.
"""

from __future__ import annotations

import time

from gevent.event import Event

from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.controller.db.store import Store, Topic
from nova0.system.threads import Mailbox

HOLD_S = 2.0  # after an operation was recorded; what takes longer is not waited for
LOOK_S = 0.25  # between reads of the store: a task that another process ends wakes nobody here
MOST = 64  # looks held at once; others are answered as things stand
_HAS_TASK = "uuid = ? AND task_state IS NOT NULL AND deleted_at IS NULL"


class LongPoll:
    """Looks that are held, woken when their server's task ends. One for all requests of a process."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._held: dict[Event, str] = {}  # -> server
        self._mailbox = Mailbox(self._wake)
        store.subscribe(Topic.AT_REST, lambda server: self._mailbox.post(server) if self._held else None)

    def wait(self, server: str, began: float | None) -> bool:
        """Until nothing is under way on the server whose operation was recorded at `began` (None: it has none), or
        HOLD_S after that. Whether it waited. Its connection is at work meanwhile: it gives way to nobody."""
        left = 0.0 if began is None else min(HOLD_S, HOLD_S - (now() - began))
        if left <= 0 or len(self._held) >= MOST:
            return False
        rested, until = Event(), time.monotonic() + left
        self._held[rested] = server
        try:
            while (left := until - time.monotonic()) > 0 and self._store.read_short(lambda: _busy(server)):
                rested.wait(min(left, LOOK_S))
                rested.clear()
        finally:
            del self._held[rested]
        return True

    def _wake(self, server: str | None) -> None:
        for rested, awaited in self._held.items():
            if server in (None, awaited):
                rested.set()


def began(row: InstanceRow) -> float | None:
    """Inside a store closure: when what is under way on a server was recorded; None where nothing is."""
    if row.task_state is None:
        return None
    newest = OperationRow.where(f"subject = ? AND state IN {UNDER_WAY} ORDER BY id DESC LIMIT 1", row.uuid)
    return newest[0].created_at if newest else None


def _busy(server: str) -> bool:
    return bool(InstanceRow.where(_HAS_TASK, server, names=("id",)))
