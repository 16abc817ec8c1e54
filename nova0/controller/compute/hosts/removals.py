"""Background delivery of deferred calls, and removal of guests that were deleted or moved while their host was away.

The comparison only tells a host which guests are unassigned; a host removes many guests on no such list (it
might be a mistaken store's), but obeys a delete, which names one server and its generation.
"""

from __future__ import annotations

import logging

from gevent.pool import Pool

from nova0.controller.compute.hosts.reports import still_unassigned
from nova0.controller.conductor.base import OperationContext
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import DeferredCallRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.hosts import deferred_calls
from nova0.controller.hosts.deferred_calls import NOT_NOW
from nova0.controller.volume.servers import exports
from nova0.mesh.errors import MeshError
from nova0.objects.host import UnassignedGuest
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI
from nova0.system.tasks import note_failure

log = logging.getLogger(__name__)
AT_ONCE = 50  # hosts asked at once; the others are asked after their next comparison


class Removals:
    """Calls one agent in order, and several concurrently. Guest removals are not stored: hosts report them again."""

    def __init__(self, context: OperationContext) -> None:
        self._context = context
        self._hosts: set[tuple[str, str]] = set()  # The host and topic of each delivery in progress.
        self._pool = Pool(AT_ONCE)

    def ask(self, host: str, unassigned: list[UnassignedGuest]) -> None:
        """Deliver the calls for a host's compute agent, then remove its unassigned guests."""
        calls = self._context.store.read(lambda: deferred_calls.for_compute_agent(host))
        self._start(host, ComputeAPI.topic, calls, [one.uuid for one in unassigned])

    def deliver_volume_calls(self) -> int:
        """Update exports now, start the other calls for volume agents, and return the number of pending updates."""
        context = self._context
        calls = context.store.read(deferred_calls.for_volume_agents)
        for host in {call.host for call in calls}:
            if host and not context.liveness.is_down(host):
                self._start(host, VolumeAPI.topic, [call for call in calls if call.host == host], [])
        volume_ids = [call.subject for call in calls if call.method == deferred_calls.SET_EXPORTS]
        return exports.deliver(context.store, context.bus, context.liveness.is_down, volume_ids)

    def stop(self) -> None:
        self._pool.kill()

    def _start(self, host: str, topic: str, calls: list[DeferredCallRow], uuids: list[str]) -> None:
        if (uuids or calls) and (host, topic) not in self._hosts and self._pool.free_count():
            self._hosts.add((host, topic))
            self._pool.spawn(self._deliver, host, topic, calls, uuids)

    def _deliver(self, host: str, topic: str, calls: list[DeferredCallRow], uuids: list[str]) -> None:
        removed = 0
        try:
            with self._context.bus.tasks.run(f"clean up the {topic} agent of {host}", limit_s=3600):
                for call in calls:
                    deferred_calls.deliver(self._context.store, self._context.bus, call)
                for uuid in uuids:
                    removed += self._remove(host, uuid)
        except (*NOT_NOW, StoreUnavailable) as error:
            what = "stale guests" if topic == ComputeAPI.topic else "temporary volume copies"
            log.info("%s: removing %s failed: %s; retrying", host, what, error.message)
        finally:
            self._hosts.discard((host, topic))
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
            note_failure(error)
            log.warning("%s could not clean up server %s, which was %s: %s", host, uuid, now.reason, error.message)
            return False
        self._context.bus.acknowledge([asked])
        return True
