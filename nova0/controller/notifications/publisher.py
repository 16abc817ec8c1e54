"""Casts what comes into the outbox while this controller runs."""

from __future__ import annotations

import logging
from functools import partial

import gevent
from gevent.event import Event

from nova0.controller.db.store import Store, Topic
from nova0.controller.notifications import outbox
from nova0.mesh.bus import Bus
from nova0.rpcapi.notifications import NotificationsAPI
from nova0.system.threads import Mailbox

log = logging.getLogger(__name__)
GATHER_S = 0.2  # what is written within this is read together


class Publisher:
    def __init__(self, store: Store, bus: Bus) -> None:
        self._store, self._bus = store, bus
        self._wakeup = Event()
        self._mailbox = Mailbox(self._wakeup.set)
        self._greenlet: gevent.Greenlet | None = None

    def start(self) -> None:
        self._store.subscribe(Topic.NOTIFICATIONS, lambda _: None if self._wakeup.is_set() else self._mailbox.post())
        self._greenlet = gevent.spawn(self._run, self._store.read(outbox.kept)[1])

    def stop(self) -> None:
        if self._greenlet is not None:
            self._greenlet.kill()
        self._mailbox.close()

    def _run(self, last: int) -> None:
        while self._wakeup.wait():
            gevent.sleep(GATHER_S)
            self._wakeup.clear()
            try:
                with self._bus.tasks.run("publish notifications"):
                    while rows := self._store.read(partial(outbox.after, last))[0]:
                        for row in rows:
                            last = row.id
                            self._bus.stub(NotificationsAPI).notify(row.id, row.payload)
            except Exception:
                log.exception("publishing notifications failed; they are still available over HTTP")
