"""Puts an image's bytes into image stores and takes them out, so that no crash leaves any that nobody knows of.

Before bytes go into a store, a removal of them is written down; the transaction that lists the store with the image
strikes it out. `sweep` carries out the others. Both hold a lock of the image, which outlives its deletion.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from nova0.controller.db.image_tables import ImageRemovalRow
from nova0.controller.db.store import Store
from nova0.controller.image import cache, catalogue, storage
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed, Watch
from nova0.system.tasks import note_failure

LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class Copies:
    """Of one image, in the stores of these names. `counted` holds while so many bytes are on their way there."""

    store: Store
    state_dir: Path
    image_id: str
    names: Sequence[str]
    all_must_succeed: bool = True
    watch: Watch = lambda: None
    counted: Callable[[int], AbstractContextManager[Any]] = nullcontext

    @contextmanager
    def keep(self, part: Path, received: storage.Received) -> Iterator[storage.Received]:
        """For `storage.receive`: the file that came is itself the copy in `file`, or else the one in the cache."""

        def watch() -> None:
            self.watch()
            if not part.exists():
                raise storage.ImageGone

        are_there = [name for name in self.names if name == storage.FILE or enabled.KINDS[name].read_only]
        others = replace(self, names=[name for name in self.names if name not in are_there], watch=watch)
        with ExitStack() as stack:
            try:
                reached = stack.enter_context(others.put(part, needs_one=not are_there))
            except FileNotFoundError:
                raise storage.ImageGone from None
            if storage.FILE in self.names:
                stack.enter_context(storage.renamed(storage.path(self.state_dir, self.image_id), part, received))
            yield replace(received, stores=(*are_there, *reached))
        if storage.FILE not in self.names:
            cache.adopt(self.state_dir, self.image_id, received.sha512, part)

    @contextmanager
    def put(self, file: Path, needs_one: bool = True) -> Iterator[list[str]]:
        """The stores that have taken it, for `catalogue.list_stores` while this holds. Raises ImageStoreFailed,
        StorageFull."""
        if not self.names:
            yield []
            return
        reached: list[str] = []
        with storage.awaited(_lock_file(self.state_dir, self.image_id), self.watch):
            self.store.write(lambda: catalogue.remove_later(self.image_id, self.names))
            self.watch()
            with self.counted(file.stat().st_size * len(self.names)):
                for name in self.names:
                    try:
                        enabled.get(self.state_dir, name).put(self.image_id, file, self.watch)
                        reached.append(name)
                    except (ImageStoreFailed, storage.StorageFull) as error:
                        LOG.warning("image %s: %s", self.image_id, error)
                        if self.all_must_succeed or (needs_one and not reached and name == self.names[-1]):
                            raise
            yield reached


def sweep(store: Store, state_dir: Path, is_needed: Callable[[str], bool] = lambda name: False) -> tuple[bool, bool]:
    """Carry out the pending removals, except of objects for which `is_needed` is true in a transaction.

    Returns whether some removals wait for an upload, and whether some wait for an image store that fails."""
    is_busy, failing = False, set()
    for row in store.read(lambda: list(ImageRemovalRow.select())):
        if row.store in failing or not storage.names_a_file(row.image_id):
            continue
        which = (ImageRemovalRow.image_id == row.image_id) & (ImageRemovalRow.store == row.store)
        try:
            with storage.held(_lock_file(state_dir, row.image_id)):
                if store.read(partial(is_needed, row.image_id)):
                    is_busy = True
                elif store.read(ImageRemovalRow.select().where(which).exists):
                    enabled.get(state_dir, row.store).remove(row.image_id)
                    store.write(ImageRemovalRow.delete().where(which).execute)
        except storage.UploadBusy:
            is_busy = True
        except ImageStoreFailed as error:
            LOG.warning("image %s: deleting its data failed and will be retried: %s", row.image_id, error)
            failing.add(row.store)
            note_failure(error)
    return is_busy, bool(failing)


def _lock_file(state_dir: Path, image_id: str) -> Path:
    return storage.path(state_dir, f"copying-{image_id}")
