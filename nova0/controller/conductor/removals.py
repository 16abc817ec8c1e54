"""What a host is still to do: it is asked when it answers again.

It may hold guests of servers that were deleted or moved while it was away, and owe what an operation had it take back
(`DebtRow`).

The comparison only tells a host which guests are unassigned; a host removes many guests on no such list (it
might be a mistaken store's), but obeys a delete, which names one server and its generation.
"""

from __future__ import annotations

import logging

from gevent.pool import Pool

from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.reports import still_unassigned
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import DebtRow
from nova0.controller.hosts.debts import NOT_NOW, pay
from nova0.mesh.errors import MeshError
from nova0.objects.host import UnassignedGuest
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)
AT_ONCE = 50  # hosts asked at once; the others are asked after their next comparison


class Removals:
    """Nothing is kept: what a host still holds after a failure, it tells again a minute later."""

    def __init__(self, context: OperationContext) -> None:
        self._context = context
        self._hosts: set[str] = set()  # being asked
        self._pool = Pool(AT_ONCE)

    def ask(self, host: str, unassigned: list[UnassignedGuest]) -> None:
        """In the background, one after the other; not while that host is being asked already."""
        owed = self._context.store.read(lambda: list(DebtRow.select().where(DebtRow.host == host).order_by(DebtRow.id)))
        if (unassigned or owed) and host not in self._hosts and self._pool.free_count():
            self._hosts.add(host)
            self._pool.spawn(self._ask, host, [one.uuid for one in unassigned], owed)

    def stop(self) -> None:
        self._pool.kill()

    def _ask(self, host: str, uuids: list[str], owed: list[DebtRow]) -> None:
        removed = 0
        try:
            for debt in owed:
                pay(self._context.store, self._context.bus, debt)
            for uuid in uuids:
                removed += self._remove(host, uuid)
        except NOT_NOW as error:
            log.info("%s: removing stale guests failed: %s; retrying", host, error.message)
        finally:
            self._hosts.discard(host)
            if removed:
                log.info(
                    "%s removed %d guests of servers that were deleted or moved while it was unreachable", host, removed
                )

    def _remove(self, host: str, uuid: str) -> bool:
        """Raises what a host raises that does not answer."""
        now = self._context.store.read(lambda: still_unassigned(host, uuid))
        if now is None:
            return False
        asked = new_id()
        try:
            self._context.bus.stub(ComputeAPI, host, request_id=asked).delete(uuid, now.generation)
        except NOT_NOW:
            raise
        except MeshError as error:
            log.warning("%s could not clean up server %s, which was %s: %s", host, uuid, now.reason, error.message)
            return False
        self._context.bus.acknowledge([asked])
        return True
