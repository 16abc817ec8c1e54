"""Imports: an image takes its bytes from its stage, a URL or another of its image stores, in the background of the
process that was asked.

That process locks a file from before the task is in the store until after it has ended there. So a task that is
processing and whose file is free has lost its process, and `sweep` fails it.
"""

from __future__ import annotations

import hashlib
import logging
import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from gevent.pool import Group
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.image_tables import ImageRow, ImageTaskRow
from nova0.controller.db.store import CommitUnknown, Store, StoreUnavailable
from nova0.controller.image import cache, catalogue, download, storage
from nova0.controller.image.copies import Copies
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.controller.image.stores.http import HttpStore
from nova0.controller.quota import images as quota
from nova0.controller.services import Services
from nova0.disk_image.layout import BadFormat
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
TASKS_KEPT = 10  # of one image
_IMPORTING = "os_glance_importing_to_stores"
INTERRUPTED = "The import was interrupted: the controller stopped or lost its database. Import the image again."

declare(
    [cfg.IntOpt("imports_per_project", default=10, min=1, help="Maximum concurrent image imports per project.")],
    group="image",
)

_running = Group()


class ImportFailed(Exception):
    """The message is for the user's eyes."""


_FAILURES = (ImportFailed, download.DownloadFailed, BadFormat, quota.OverLimit, storage.StorageFull, ImageStoreFailed)


class Digest(NamedTuple):
    """What a download must hash to: hashlib's name, and lower-case hex."""

    algorithm: str
    value: str


class Wanted(NamedTuple):
    """No `url`: the staged bytes, or with `is_copy` those that an active image has."""

    stores: list[str]
    all_must_succeed: bool = True
    url: str | None = None
    digest: Digest | None = None
    is_copy: bool = False


def start(
    services: Services,
    context: RequestContext,
    image_id: str,
    awaiting: Callable[[], ImageRow],
    *,
    kind: str,
    given: dict[str, Any],
    wanted: Wanted,
) -> None:
    """Begin a task of that type and input. `awaiting` gives the image inside a store closure, or raises where it may
    not be imported. Raises OverLimit."""
    task_id = new_id()

    def begin() -> ImageRow:
        image = awaiting()
        if under_way(image.owner or "") >= CONF.image.imports_per_project:
            raise quota.OverLimit(
                f"Project {image.owner} has {CONF.image.imports_per_project} imports in progress "
                "(imports_per_project). Retry when one has finished."
            )
        if not wanted.url:  # its size is known, and counts once already
            quota.bytes_more(image.owner or "", (image.size or 0) * (len(wanted.stores) - (not wanted.is_copy)))
        for old in list(tasks_of(image_id))[: 1 - TASKS_KEPT]:
            old.delete_instance()
        ImageTaskRow.create(
            id=task_id,
            image_id=image_id,
            type=kind,
            input=given,
            owner=image.owner or "",
            user_id=context.user_id,
            request_id=context.request_id,
        )
        _mark(image, wanted.stores, [], status=image.status if wanted.is_copy else "importing")
        return image

    services.store.read(awaiting)  # no file is made for a stranger
    storage.make_folder(services.state_dir)
    with ExitStack() as stack:
        lock = stack.enter_context(storage.held(_lock_file(services.state_dir, image_id, task_id)))
        image = services.store.write(begin)
        _running.spawn(_Import(services, image, task_id, wanted, lock).run, stack.pop_all())


def end_all() -> None:
    """Those of this process end where they are, as in a crash."""
    _running.kill()


def tasks_of(image_id: str) -> Any:
    """A select, the oldest first."""
    return ImageTaskRow.select().where(ImageTaskRow.image_id == image_id).order_by(ImageTaskRow.created_at)


def is_under_way(image_id: str) -> bool:
    """Inside a store closure."""
    return bool(_processing().where(ImageTaskRow.image_id == image_id).exists())


def under_way(project_id: str) -> int:
    """Inside a store closure."""
    return int(_processing().where(ImageTaskRow.owner == project_id).count())


def sweep(store: Store, state_dir: Path) -> bool:
    """Fail the imports whose process is gone. Whether others go on."""
    others = False
    for task in store.read(lambda: list(_processing())):
        try:
            with storage.held(_lock_file(state_dir, task.image_id, task.id)):
                _fail(store, state_dir, task.image_id, task.id, INTERRUPTED)
        except storage.UploadBusy:
            others = True
    return others


class _Import:
    def __init__(self, services: Services, image: ImageRow, task_id: str, wanted: Wanted, lock: int) -> None:
        self._store, self._state_dir, self._uploads = services.store, services.state_dir, services.uploads
        self._image, self._task_id, self._wanted, self._lock = image, task_id, wanted, lock
        self._digest = wanted.digest
        self._deadline = time.monotonic() + CONF.image.import_timeout_s
        is_staged = not wanted.url and not wanted.is_copy  # then it counts by its size
        counted = nullcontext if is_staged else partial(self._uploads.held, image.owner or "")
        self._copies = Copies(
            self._store, self._state_dir, image.id, wanted.stores, wanted.all_must_succeed, self._watch, counted
        )

    def run(self, holding: ExitStack) -> None:
        image = self._image
        with holding, suppress(StoreUnavailable):  # then `sweep` ends it
            try:
                return self._copy() if self._wanted.is_copy else self._receive()
            except _FAILURES as error:
                message = f"The import failed: {error}"
            except CommitUnknown:
                raise  # the image may be active
            except (storage.ImageGone, storage.UploadBusy, StoreUnavailable):
                message = INTERRUPTED
            except Exception:
                LOG.exception("image %s: import %s failed", image.id, self._task_id)
                message = "The import failed unexpectedly. Search the controller's log for this task's id."
            _fail(self._store, self._state_dir, image.id, self._task_id, message)

    def _receive(self) -> None:
        image, url = self._image, self._wanted.url
        with self._downloaded(url) if url else self._staged() as (pieces, length):
            saving, keep = nullcontext(image.disk_format or ""), self._copies.keep
            storage.receive(self._state_dir, image.id, pieces, length, saving=saving, done=self._done, keep=keep)

    def _copy(self) -> None:
        def closure(reached: list[str]) -> None:
            image = self._succeeded(reached)
            quota.bytes_more(image.owner or "", (image.size or 0) * len(reached))
            catalogue.list_stores(image.id, [*image.stored_in(), *reached])

        try:
            with self._copies.put(cache.file_of(self._state_dir, self._image, self._watch)) as reached:
                self._store.write(partial(closure, reached))
        except FileNotFoundError:
            raise ImportFailed("the image data is missing on this controller") from None

    def _succeeded(self, reached: Collection[str], **columns: Any) -> ImageRow:
        """Inside a store closure."""
        if not _end(self._task_id, status="success"):
            raise storage.ImageGone
        image = ImageRow.known("id", self._image.id)
        _mark(image, [], [name for name in self._wanted.stores if name not in reached], **columns)
        return image

    @contextmanager
    def _downloaded(self, url: str) -> Iterator[tuple[Iterator[bytes], int | None]]:
        owner = self._image.owner or ""
        with download.opened(url, self._watch) as (pieces, length):
            counted = self._uploads.watched(owner, pieces, lambda: self._store.read(lambda: quota.room(owner)), length)
            try:
                yield _verified(counted, self._digest) if self._digest else counted, length
            finally:
                counted.close()

    @contextmanager
    def _staged(self) -> Iterator[tuple[Iterator[bytes], int | None]]:
        name = storage.staged(self._state_dir, self._image.id)
        try:
            pieces = storage.send(self._state_dir, name.name, 0, self._image.size or 0)
        except FileNotFoundError:
            raise ImportFailed("the staged data is not on this controller; stage it again") from None
        name.unlink(missing_ok=True)  # they are open, and go however this ends
        yield pieces, self._image.size

    def _watch(self) -> None:
        if not os.fstat(self._lock).st_nlink:  # it went with its image
            raise storage.ImageGone
        if time.monotonic() > self._deadline:
            raise ImportFailed(f"it took more than {CONF.image.import_timeout_s} s (import_timeout_s)")

    def _done(self, received: storage.Received) -> None:
        def closure() -> None:
            location = self._wanted.url if HttpStore.name in received.stores else None
            image = self._succeeded(received.stores, location=location, size=None)  # staged bytes do not count twice
            quota.bytes_more(image.owner or "", received.size * len(received.stores))
            catalogue.activate(image.id, received)
            if self._digest:
                ImageRow.change({"id": image.id}, hash_algo=self._digest.algorithm, hash_value=self._digest.value)

        self._store.write(closure)


def _verified(pieces: Iterator[bytes], digest: Digest) -> Iterator[bytes]:
    hashed = hashlib.new(digest.algorithm)
    for piece in pieces:
        hashed.update(piece)
        yield piece
    if hashed.hexdigest() != digest.value:
        raise ImportFailed(
            f"the {digest.algorithm} of the image data is {hashed.hexdigest()}, which does not match os_hash_value"
        )


def _lock_file(state_dir: Path, image_id: str, task_id: str) -> Path:
    return storage.path(state_dir, f"{image_id}.{task_id}")


def _processing() -> Any:
    return ImageTaskRow.select().where(ImageTaskRow.status == "processing")


def _end(task_id: str, **columns: Any) -> bool:
    return bool(ImageTaskRow.change({"id": task_id, "status": "processing"}, updated_at=now(), **columns))


def _mark(image: ImageRow, importing: list[str], failed: list[str], **columns: Any) -> None:
    """The two properties by which clients follow an import, each a list of stores."""
    marks = {_IMPORTING: ",".join(importing), "os_glance_failed_import": ",".join(failed)}
    ImageRow.change({"id": image.id}, properties=image.properties | marks, updated_at=now(), **columns)


def _fail(store: Store, state_dir: Path, image_id: str, task_id: str, message: str) -> None:
    """With the task's lock held: unless it has ended, the image is queued again, and nothing of its bytes stays. One
    that was to be copied stays as it was."""

    def closure() -> None:
        if _end(task_id, status="failure", message=message):
            image = ImageRow.known("id", image_id)
            emptied: dict[str, Any] = {"status": "queued", "size": None} if image.status == "importing" else {}
            _mark(image, [], image.properties.get(_IMPORTING, "").split(","), **emptied)

    def status() -> str | None:
        is_open = _processing().where(ImageTaskRow.id == task_id).exists()
        return ImageRow.known("id", image_id).status if is_open else None

    if found := store.read(status):
        LOG.warning("image %s: task %s: %s", image_id, task_id, message)
        if found == "importing":
            offload(storage.remove_bytes, state_dir, image_id)
        store.write(closure)
