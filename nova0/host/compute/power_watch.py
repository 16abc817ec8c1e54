"""Report to the controller what guests do by themselves: shut down inside, crash. Lost reports are made good by
`reconcile_guests`."""

from __future__ import annotations

import logging

import gevent
from gevent.queue import Queue

from nova0.host.compute.disk_errors import DiskErrors
from nova0.host.guests.guests import Guests
from nova0.host.virt.driver import GuestEvent
from nova0.mesh.errors import MeshError
from nova0.objects.states import GUEST_POWERED_OFF
from nova0.rpcapi.conductor import ConductorAPI

LOG = logging.getLogger(__name__)
MOST = 1000  # events waiting; beyond it the minute's comparison tells instead


class PowerWatch:
    """Listens to the driver of `guests`. An event during an operation only wakes that operation: its
    answer carries the state."""

    def __init__(self, guests: Guests) -> None:
        self._guests = guests
        self._waiting: Queue = Queue()
        self._powered_off: set[str] = set()  # These guests shut down outside an operation, and are not reported yet.
        self._disk_errors = DiskErrors(guests, self._waiting.put)
        self._greenlet: gevent.Greenlet | None = None

    def open(self) -> None:
        self._greenlet = gevent.spawn(self._tell)
        self._disk_errors.open()
        self._guests.driver.on_event = self.heard

    def close(self) -> None:
        self._guests.driver.on_event = lambda event: None
        self._disk_errors.close()
        if self._greenlet is not None:
            self._greenlet.kill()

    def heard(self, event: GuestEvent) -> None:
        """In the loop; does not block."""
        self._guests.notify(event.uuid)
        if event.kind == "paused" and self._guests.locks.held(
            event.uuid
        ):  # the copy of its disk may have filled the host
            self._disk_errors.look_after(event.uuid)
        # A guest that is exiting looks damaged to the periodic check, which then often holds its lock.
        ended_during_check = event.kind in ("stopped", "crashed") and self._guests.locks.is_only_checked(event.uuid)
        if (ended_during_check or not self._guests.locks.held(event.uuid)) and self._waiting.qsize() < MOST:
            (self._powered_off.add if event.by_guest else self._powered_off.discard)(event.uuid)
            self._waiting.put(event.uuid)

    def _tell(self) -> None:
        while True:
            uuid = self._waiting.get()
            reason = GUEST_POWERED_OFF if uuid in self._powered_off else ""
            self._powered_off.discard(uuid)
            try:
                found = self._guests.driver.find(uuid)
                if found is not None and found.disk_error:
                    self._disk_errors.look_after(uuid)
                now = self._guests.info(uuid, found)
                if now.by_person or uuid in self._guests.lease.cut or self._guests.lease.has_ended_for(uuid):
                    continue  # the comparison that follows says whose wish it was, or starts it again
                conductor: ConductorAPI = self._guests.conductor()
                conductor.power_changed(uuid, now.generation, now.power_state, now.reason or reason)
            except MeshError as error:
                LOG.info(
                    "%s: power state of %s not reported (%s): the next reconciliation will report it",
                    self._guests.host,
                    uuid,
                    error,
                )
            except Exception:
                LOG.exception("%s: power state of %s not reported", self._guests.host, uuid)
