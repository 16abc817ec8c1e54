"""Long polling: a request for a server whose operation has just begun is answered when that has ended.

Clients that wait for a server look once and then sleep for seconds. Held for a moment, that first look ends their
waiting. What is answered is true as ever, only later.
"""

from __future__ import annotations

import gevent
from gevent.event import Event

from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.native import Mailbox

HOLD_S = 2.0  # after an operation was recorded; what takes longer is not waited for
MOST = 64  # looks held at once; others are answered as things stand
PAUSE_S = 0.01  # between two reads of the store, whatever is committed meanwhile


class LongPoll:
    """Looks that are held, woken by the store's commits. One for all requests of a process."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._held: dict[Event, str] = {}  # -> server
        self._wakeup = Event()
        self._mailbox = Mailbox(self._wakeup.set)
        self._watching: gevent.Greenlet | None = None
        store.on_commit(self._committed)

    def wait(self, server: str, began: float | None) -> bool:
        """Until nothing is under way on the server whose operation was recorded at `began` (None: it has none), or
        HOLD_S after that. Whether it waited. Its connection is at work meanwhile: it gives way to nobody."""
        left = 0.0 if began is None else min(HOLD_S, HOLD_S - (now() - began))
        if left <= 0 or len(self._held) >= MOST:
            return False
        rested = Event()
        self._held[rested] = server
        self._wakeup.set()  # it may have ended since the store was read
        if not self._watching:
            self._watching = gevent.spawn(self._watch)
        try:
            rested.wait(left)
        finally:
            del self._held[rested]
        return True

    def _committed(self) -> None:
        """On the store's writing thread."""
        if self._held:
            self._mailbox.post()

    def _watch(self) -> None:
        while self._held:
            if not self._wakeup.wait(HOLD_S):
                continue
            self._wakeup.clear()
            asked = dict(self._held)
            try:
                busy = self._store.read(lambda servers=set(asked.values()): _busy(servers))  # type: ignore[misc]
            except StoreUnavailable:
                return
            for rested, server in asked.items():
                if server not in busy:
                    rested.set()
            gevent.sleep(PAUSE_S)


def began(row: InstanceRow) -> float | None:
    """Inside a store closure: when what is under way on a server was recorded; None where nothing is."""
    if row.task_state is None:
        return None
    table = OperationRow
    found = table.select(table.created_at).where(table.subject == row.uuid, table.state.in_(UNDER_WAY))
    newest = found.order_by(table.id.desc()).first()
    return newest.created_at if newest else None


def _busy(servers: set[str]) -> set[str]:
    """Those that exist and have something under way."""
    rows = InstanceRow.select(InstanceRow.uuid).where(
        InstanceRow.uuid.in_(servers), InstanceRow.task_state.is_null(False), InstanceRow.deleted_at.is_null()
    )
    return {row.uuid for row in rows}
