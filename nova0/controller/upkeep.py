"""What a controller does for its store each hour: rows of what was deleted long ago go, and the file shrinks."""

from __future__ import annotations

import logging
from pathlib import Path

import gevent
from gevent.event import Event
from gevent.lock import RLock
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db import ageing
from nova0.controller.db.slow_clock import SlowClock
from nova0.controller.db.sql import leases
from nova0.controller.db.store import Store, Topic
from nova0.controller.ec2 import cleanup as ec2_cleanup
from nova0.controller.image import cache, catalogue, copies, imports
from nova0.controller.notifications import outbox
from nova0.controller.s3 import files as s3_files
from nova0.controller.volume.backups import kept
from nova0.system.threads import Mailbox, offload

log = logging.getLogger(__name__)
DAY_S = 86_400.0
EVERY_S = 3600.0
FIRST_S = 60.0  # after a start there is other work
IMPORTS_S = 5.0  # between two looks at imports that a process which is ending may still hold
IMAGE_STORE_S = 60.0  # between two tries to remove bytes from an image store that fails
PAUSE_S = 0.05  # between two pieces, for others to be served

declare(
    [
        cfg.IntOpt(
            "deleted_rows_days",
            default=90,
            min=0,
            help="Days after which deleted servers (with their actions and faults), images and flavors are purged from "
            "the database. Data needed by usage reports and by hosts that were offline is kept. 0: never. See "
            "`nova0 manage db purge`.",
        )
    ]
)


class Upkeep:
    def __init__(self, store: Store, state_dir: Path) -> None:
        self._store, self._state_dir = store, state_dir
        self.clock = SlowClock()
        self._greenlets: list[gevent.Greenlet] = []
        self._deleted = Event()
        self.removing = RLock()  # held while the bytes of deleted images go
        self._mailbox = Mailbox(self._deleted.set)

    def start(self) -> None:
        self._store.subscribe(Topic.IMAGES, lambda _: self._mailbox.post())
        self._deleted.set()
        self._greenlets = [gevent.spawn_later(FIRST_S, self._keep), gevent.spawn(self._tend_images)]

    def stop(self) -> None:
        for greenlet in self._greenlets:
            greenlet.kill()
        self._mailbox.close()

    def once(self) -> None:
        """Purge what is old enough, then give the file's free pages back."""

        def look() -> float:
            self._store.clock.keep()
            return self.clock.now()

        catalogue.sweep(self._store, self._state_dir)
        imports.sweep(self._store, self._state_dir)
        s3_files.sweep(self._store, self._state_dir)
        ec2_cleanup.sweep(self._store)
        offload(cache.trim, self._state_dir)
        self._deleted.set()
        believed = self._store.write(look)
        while self._store.write(lambda: outbox.expire(believed)):
            gevent.sleep(PAUSE_S)
        if CONF.deleted_rows_days:
            purge = ageing.Purge(believed - CONF.deleted_rows_days * DAY_S)
            removed = purge.run(self._store, lambda: gevent.sleep(PAUSE_S))
            if removed.total():
                counts = ", ".join(f"{number} {name}" for name, number in removed.items() if number)
                log.info("purged rows deleted over %s days ago: %s", CONF.deleted_rows_days, counts)
        ageing.give_back(self._store, lambda: gevent.sleep(PAUSE_S))

    def _tend_images(self) -> None:
        """Woken at the start, by a deletion, and by the end of an API worker."""
        pause_s: float | None = None
        while True:
            is_woken = self._deleted.wait(pause_s)
            self._deleted.clear()
            try:
                with self.removing:
                    if is_woken:
                        catalogue.remove_deleted(self._store, self._state_dir)
                    importing = imports.sweep(self._store, self._state_dir)
                    copying, failing = copies.sweep(self._store, self._state_dir, kept.is_being_created)
                pause_s = IMPORTS_S if importing or copying else IMAGE_STORE_S if failing else None
            except Exception:
                log.exception("cleaning up deleted images and interrupted imports failed; retrying within an hour")

    def _is_due(self) -> bool:
        """In a transaction: no controller on this store has begun it within the hour."""
        moment = self._store.clock.now()
        return leases.take("upkeep", "", moment + EVERY_S - FIRST_S, ended_by=moment)

    def _keep(self) -> None:
        while True:
            try:
                if self._store.write(self._is_due):
                    self.once()
            except Exception:
                log.exception("database maintenance failed; retrying in an hour")
            gevent.sleep(EVERY_S)
