"""Guests that were paused since a disk of theirs failed go on once it works again: once there is room on this host, or,
where it was another error, when a try finds that it is over."""

from __future__ import annotations

import logging
import shutil
import time
from collections.abc import Callable

import gevent
from gevent.event import Event

from nova0.host.guests.guests import Guests
from nova0.host.virt.driver import Found
from nova0.objects.errors import DriverError
from nova0.system.tasks import Tasks
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
LOOK_S = 5.0  # how often the disk is looked at while guests wait
ENOUGH_BYTES = 64 << 20  # free from which on they go on; they may be paused again at once
TRY_S = 2.0  # a guest that runs for so long goes on
TRIES_S = (10.0, 300.0)  # first and longest pause between tries


class DiskErrors:
    """`look_after` names a guest that waits. Those that waited before this process are found at `open`. `tell` reports
    to the controller how a guest is."""

    def __init__(self, guests: Guests, tell: Callable[[str], None], tasks: Tasks) -> None:
        self._guests, self._tell, self._tasks = guests, tell, tasks
        self._waiting: dict[str, tuple[float, float]] = {}  # uuid -> when it is tried next, and the pause after that
        self._wakeup = Event()
        self._greenlet: gevent.Greenlet | None = None

    def open(self) -> None:
        self._greenlet = gevent.spawn(self._keep)

    def close(self) -> None:
        if self._greenlet is not None:
            self._greenlet.kill()

    def look_after(self, uuid: str) -> None:
        self._waiting.setdefault(uuid, (time.monotonic() + TRIES_S[0], TRIES_S[0]))
        self._wakeup.set()

    def _keep(self) -> None:
        found = False
        while True:
            try:
                with self._tasks.run("resume guests after disk errors"):
                    if not found:
                        for guest in self._guests.driver.found():
                            if guest.disk_error:
                                self.look_after(guest.uuid)
                        found = True
                    room = (
                        bool(self._waiting) and offload(shutil.disk_usage, self._guests.directory).free >= ENOUGH_BYTES
                    )
                    for uuid in list(self._waiting):
                        try:
                            self._look_at(uuid, room)
                        except DriverError as error:  # of this guest: the others do not wait for it
                            self._put_off(uuid)
                            LOG.warning("%s: cannot resume guest %s: %s; retrying", self._guests.host, uuid, error)
            except Exception as error:  # noqa: BLE001 - told, and tried again: guests wait
                LOG.warning("%s: checking guests with disk errors failed: %s; retrying", self._guests.host, error)
            if found and not self._waiting:
                self._wakeup.wait()
            self._wakeup.clear()
            gevent.sleep(LOOK_S)

    def _look_at(self, uuid: str, room: bool) -> None:
        guest = self._guests.driver.find(uuid)
        if guest is None or not guest.disk_error:
            del self._waiting[uuid]
        elif self._guests.locks.held(uuid):
            return  # somebody works on it, and it is looked at again
        elif guest.no_space:
            if room:
                LOG.info("%s: guest %s resumed: disk space is available again", self._guests.host, uuid)
                self._guests.driver.unpause(uuid)
        elif time.monotonic() >= self._waiting[uuid][0]:
            self._try(uuid)

    def _try(self, uuid: str) -> None:
        """Nobody is told of a try that fails: what a guest does while its lock is held is the holder's to tell."""
        with self._guests.locks.hold(uuid):
            self._guests.driver.unpause(uuid)
            gevent.sleep(TRY_S)
            now: Found | None = self._guests.driver.find(uuid)
        if now is not None and now.disk_error:
            self._put_off(uuid)
            return
        LOG.info("%s: guest %s resumed: its disk works again", self._guests.host, uuid)
        del self._waiting[uuid]
        self._tell(uuid)

    def _put_off(self, uuid: str) -> None:
        pause_s = min(2 * self._waiting[uuid][1], TRIES_S[1])
        self._waiting[uuid] = (time.monotonic() + pause_s, pause_s)
