"""Removes the data of deleted images and of interrupted imports in the background."""

from __future__ import annotations

import logging
from pathlib import Path

import gevent
from gevent.event import Event
from gevent.lock import RLock

from nova0.controller.db.store import Store, Topic
from nova0.controller.hooks import Hook
from nova0.controller.image import cache, catalogue, copies, imports
from nova0.system.tasks import Tasks
from nova0.system.threads import Mailbox, offload

LOG = logging.getLogger(__name__)
IMPORTS_S = 5.0  # This is the interval between checks of imports that an exiting process may still hold.
IMAGE_STORE_S = 60.0  # This is the interval between attempts to remove data from an image store that fails.
IS_WRITING: Hook[[str], bool] = Hook("is_writing_to_image_store")


class Cleaner:
    """Runs at the start, after a deletion, and after an API worker has exited."""

    def __init__(self, store: Store, state_dir: Path, tasks: Tasks) -> None:
        self._store, self._state_dir, self._tasks = store, state_dir, tasks
        self.removing = RLock()  # It is held while data is being removed.
        self._wakeup = Event()
        self._mailbox = Mailbox(self._wakeup.set)
        self._greenlet = gevent.Greenlet(self._run)

    def start(self) -> None:
        self._store.subscribe(Topic.IMAGES, lambda _: self._mailbox.post())
        self._wakeup.set()
        self._greenlet.start()

    def stop(self) -> None:
        self._greenlet.kill()
        self._mailbox.close()

    def _run(self) -> None:
        pause_s: float | None = None
        while True:
            is_woken = self._wakeup.wait(pause_s)
            self._wakeup.clear()
            try:
                with self.removing, self._tasks.run("remove deleted images", limit_s=3600):
                    if is_woken:
                        catalogue.remove_deleted(self._store, self._state_dir)
                    importing = imports.sweep(self._store, self._state_dir)
                    copying, failing = copies.sweep(self._store, self._state_dir, IS_WRITING.one)
                pause_s = IMPORTS_S if importing or copying else IMAGE_STORE_S if failing else None
            except Exception:
                LOG.exception("cleaning up deleted images and interrupted imports failed; retrying within an hour")


def sweep(store: Store, state_dir: Path) -> None:
    """Wake the cleaner, which retries any failed removal, and trim the cache of remote images."""
    store.publish(Topic.IMAGES, None)
    offload(cache.trim, state_dir)
