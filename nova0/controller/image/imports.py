"""The tasks of image imports, and the transfer of data from the stage, a URL or another image store.

`import_image.py` runs each import. A transfer holds a lock file that is removed with the image, so it notices
a deletion without reading the database.
"""

from __future__ import annotations

import hashlib
import logging
import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, nullcontext
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO, Any, BinaryIO, NamedTuple, Protocol, cast

import msgspec
from oslo_config import cfg

from nova0 import oci_layout
from nova0.config import CONF, declare
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.image_tables import ImageRow, ImageTaskRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.image import cache, catalogue, download, glance_download, oci_pull, storage, unpacking
from nova0.controller.image.copies import Copies
from nova0.controller.image.foreign import ForeignImage, NotCopyable
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.controller.image.stores.http import HttpStore
from nova0.controller.quota import images as quota
from nova0.controller.services import Services
from nova0.disk_image import layout
from nova0.disk_image.unpacking import detection, runner
from nova0.disk_image.unpacking.messages import Saved
from nova0.objects import oci
from nova0.oci_registry import SCHEME
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
TASKS_KEPT = 10  # of one image
_IMPORTING = "os_glance_importing_to_stores"
INTERRUPTED = "The import was interrupted: the controller stopped or lost its database. Import the image again."

declare(
    [cfg.IntOpt("imports_per_project", default=10, min=1, help="Maximum concurrent image imports per project.")],
    group="image",
)


class ImportFailed(Exception):
    """The message is for the user's eyes."""


class UnknownFormat(ImportFailed):
    """The format of a download could not be detected."""

    def __init__(self) -> None:
        super().__init__("the file is compressed or is not a disk image")


FAILURES = (
    ImportFailed,
    NotCopyable,
    download.DownloadFailed,
    layout.BadFormat,
    quota.OverLimit,
    storage.StorageFull,
    ImageStoreFailed,
)


class Digest(NamedTuple):
    """What a download must hash to: hashlib's name, and lower-case hex."""

    algorithm: str
    value: str


class Wanted(msgspec.Struct, frozen=True):
    """No `url`: the staged bytes, or with `is_copy` those that an active image has."""

    stores: list[str]
    all_must_succeed: bool = True
    url: str | None = None
    digest: Digest | None = None
    is_copy: bool = False
    checksums: tuple[str, ...] = ()  # SHA-256 or SHA-512 sums in hex. Unlike `digest`, they are not recorded.
    detect_format: bool = False  # Whether the data determines disk_format and min_disk.
    delete_on_failure: bool = False
    is_distribution: bool = False  # Whether the URL comes from the table of distributions instead of a user.
    unpack_name: str = ""  # If it is set, the staged file is unpacked, and messages call it by this name.
    requester: glance_download.Requester | None = None  # If it is set, `url` is an image's record in another region.
    name_after_tag: bool = False  # Whether a saved container image replaces the image's name with its tag.


def create_task(context: RequestContext, image: ImageRow, kind: str, given: dict[str, Any], wanted: Wanted) -> str:
    """Create a task with this type and input inside a transaction, and return its ID. Raise OverLimit."""
    if under_way(image.owner or "") >= CONF.image.imports_per_project:
        raise quota.OverLimit(
            f"Project {image.owner} has {CONF.image.imports_per_project} imports in progress "
            "(imports_per_project). Retry when one has finished."
        )
    if not wanted.url:  # its size is known, and counts once already
        quota.bytes_more(image.owner or "", (image.size or 0) * (len(wanted.stores) - (not wanted.is_copy)))
    for old in list(tasks_of(image.id))[: 1 - TASKS_KEPT]:
        old.delete_instance()
    task_id = new_id()
    ImageTaskRow.create(
        id=task_id,
        image_id=image.id,
        type=kind,
        input=given,
        owner=image.owner or "",
        user_id=context.user_id,
        request_id=context.request_id,
    )
    _mark(image, wanted.stores, [], status=image.status if wanted.is_copy else "importing")
    return task_id


def subject_of(image_id: str) -> str:
    """Return the subject of the operations that import this image."""
    return f"image:{image_id}"


def image_of(task_id: str) -> ImageRow | None:
    """Return the task's image inside a transaction, or None if the task has ended or the image was deleted."""
    task = _processing().where(ImageTaskRow.id == task_id).first()
    return ImageRow.known("id", task.image_id) if task else None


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
    """Fail the tasks that have no operation, such as those of an earlier release. Return whether any is locked."""

    def orphans() -> list[ImageTaskRow]:
        running = f"subject = ? AND state IN {UNFINISHED}"
        return [task for task in list(_processing()) if not OperationRow.where(running, subject_of(task.image_id))]

    others = False
    for task in store.read(orphans):
        try:
            with storage.held(lock_file(state_dir, task.image_id, task.id)):
                discard_data(store, state_dir, task.id, INTERRUPTED)
                store.write(partial(fail_task, task.id, INTERRUPTED))
        except storage.UploadBusy:
            others = True
    return others


class Supervisor(Protocol):
    """The operation that runs a transfer."""

    def raise_if_interrupted(self) -> None:
        """Raise an exception if the import was cancelled. This method must not block."""

    def report(self, stage: str, done: int, total: int) -> None:
        """Record the progress in bytes. A total of 0 means that the size is unknown."""

    def commit_success(self, commit: Callable[[], None]) -> None:
        """Run the final transaction, or raise an exception if the import was cancelled."""


class Transfer:
    """One attempt to import an image. `lock` is the descriptor of the task's lock file."""

    def __init__(
        self, services: Services, image: ImageRow, task_id: str, *, wanted: Wanted, lock: int, supervisor: Supervisor
    ) -> None:
        self._services, self._supervisor, self._format = services, supervisor, image.disk_format or ""
        self._store, self._state_dir, self._uploads = services.store, services.state_dir, services.uploads
        self._image, self._task_id, self._wanted, self._lock = image, task_id, wanted, lock
        self._digest = wanted.digest
        self._properties: dict[str, str] = {}
        self._disk: runner.Disk | None = None  # This is the result of the unpacking worker.
        self._foreign: ForeignImage | None = None
        self._deadline = time.monotonic() + CONF.image.import_timeout_s
        is_staged = not (wanted.url or wanted.is_copy or wanted.unpack_name)  # then it counts by its size
        counted = nullcontext if is_staged else partial(self._uploads.held, image.owner or "")
        self._copies = Copies(
            self._store, self._state_dir, image.id, wanted.stores, wanted.all_must_succeed, self._watch, counted
        )

    @property
    def saved(self) -> Saved | None:
        """Return what was taken from an archive of container images, if the staged file was one."""
        return self._disk.saved if self._disk else None

    def run(self) -> None:
        """Transfer the data and mark the task as successful. Raise one of FAILURES, ImageGone or UploadBusy."""
        if self._wanted.is_copy:
            return self._copy()
        url = self._wanted.url
        staged = self._unpacked if self._wanted.unpack_name else self._staged
        downloaded = self._pulled if url and url.startswith(SCHEME) else self._downloaded
        with downloaded(url) if url else staged() as (source, length):
            pieces = self._reported("fetching" if url else "reading", source, length or 0)
            if self._wanted.detect_format:
                self._format, pieces = _detect_format(pieces)
            saving, keep = nullcontext(self._format), self._copies.keep
            return storage.receive(
                self._state_dir, self._image.id, pieces, length, saving=saving, done=self._done, keep=keep
            )

    def _reported(self, stage: str, pieces: Iterator[bytes], total: int) -> Iterator[bytes]:
        done = 0
        for piece in pieces:
            done += len(piece)
            self._supervisor.raise_if_interrupted()
            self._supervisor.report(stage, done, total)
            yield piece
        self._supervisor.report("storing", done, done)

    def _copy(self) -> None:
        def closure(reached: list[str]) -> None:
            image = self._succeeded(reached)
            quota.bytes_more(image.owner or "", (image.size or 0) * len(reached))
            catalogue.list_stores(image.id, [*image.stored_in(), *reached])

        self._supervisor.report("copying", 0, self._image.size or 0)
        try:
            with self._copies.put(cache.file_of(self._state_dir, self._image, self._watch)) as reached:
                self._supervisor.commit_success(partial(closure, reached))
        except FileNotFoundError:
            raise ImportFailed("the image data is missing on this controller") from None

    def _succeeded(self, reached: Collection[str], **columns: Any) -> ImageRow:
        """Inside a store closure."""
        omitted = self._foreign.omitted if self._foreign else []
        if not _end(self._task_id, status="success", message=f"Not copied: {', '.join(omitted)}." if omitted else ""):
            raise storage.ImageGone
        image = ImageRow.known("id", self._image.id)
        if self._foreign:
            columns |= glance_download.columns(self._foreign, image)
        if self._properties:
            quota.properties(image.owner or "", image.properties, self._properties | image.properties)
            image.properties = self._properties | image.properties
        _mark(image, [], [name for name in self._wanted.stores if name not in reached], **columns)
        return image

    @contextmanager
    def _downloaded(self, url: str) -> Iterator[tuple[Iterator[bytes], int | None]]:
        owner, wanted, token = self._image.owner or "", self._wanted, ""
        if wanted.requester:
            token = glance_download.token_of(self._services, wanted.requester)
            self._foreign = glance_download.describe(url, token, wanted.requester, self._image, self._watch)
            url, self._format, self._properties = f"{url}/file", self._foreign.disk_format, self._foreign.properties
        with download.opened(url, self._watch, is_distribution=wanted.is_distribution, token=token) as (pieces, length):
            counted = self._uploads.watched(
                owner,
                pieces,
                lambda: self._store.read(lambda: quota.room(owner)),
                length,
                lambda size: self._store.read(lambda: quota.size_remedy(owner, size)),
            )
            checked = _verified(counted, self._digest, "os_hash_value") if self._digest else counted
            for value in self._wanted.checksums:
                digest = Digest("sha512" if len(value) == 128 else "sha256", value.lower())
                checked = _verified(checked, digest, f"the checksum {value}")
            if self._foreign and self._foreign.digest:
                checked = _verified(checked, Digest(*self._foreign.digest), "the checksum of the source image")
            try:
                yield checked, length
            finally:
                counted.close()

    @contextmanager
    def _staged(self) -> Iterator[tuple[Iterator[bytes], int | None]]:
        name = storage.staged(self._state_dir, self._image.id)
        try:
            pieces = storage.send(self._state_dir, name.name, 0, self._image.size or 0)
        except FileNotFoundError:
            raise ImportFailed("the staged data is not on this controller; stage it again") from None
        yield pieces, self._image.size

    @contextmanager
    def _unpacked(self) -> Iterator[tuple[Iterator[bytes], int | None]]:
        services, image, name = self._services, self._image, self._wanted.unpack_name
        selected = "" if self._wanted.name_after_tag else image.name or ""
        if not storage.staged(self._state_dir, image.id).exists():
            raise ImportFailed("the staged data is not on this controller; stage it again")
        with unpacking.unpacked(services, image, name, selected, self._report) as (disk, self._properties):
            self._format, self._disk = disk.disk_format, disk
            yield from self._counted(disk.file)

    @contextmanager
    def _pulled(self, url: str) -> Iterator[tuple[Iterator[bytes], int | None]]:
        with oci_pull.pulled(self._services, self._image, url, self._report) as (archive, properties):
            self._disk = unpacking.measured(self._services, self._image, cast(BinaryIO, archive), self._report)
            self._properties = properties | oci_layout.unpacked_properties(self._disk, "", "")
            yield from self._counted(archive)

    def _counted(self, file: IO[bytes]) -> Iterator[tuple[Iterator[bytes], int]]:
        """Yield the blocks and the size of a file once. The file counts against the quota meanwhile."""
        size, free = os.fstat(file.fileno()).st_size, partial(unpacking.free_quota, self._services, self._image)
        blocks = storage.blocks_of(file, self._watch)
        with closing(self._uploads.watched(self._image.owner or "", blocks, free, size)) as counted:
            yield counted, size

    def _report(self, stage: str, done: int) -> None:
        self._watch()
        self._supervisor.report(stage, done, 0)

    def _watch(self) -> None:
        self._supervisor.raise_if_interrupted()
        if not os.fstat(self._lock).st_nlink:  # it went with its image
            raise storage.ImageGone
        if time.monotonic() > self._deadline:
            raise ImportFailed(f"it took more than {CONF.image.import_timeout_s} s (import_timeout_s)")

    def _done(self, received: storage.Received) -> None:
        detected: dict[str, Any] = {}
        if self._foreign and received.size != self._foreign.size:
            raise ImportFailed(f"{received.size} bytes arrived, but the source image has {self._foreign.size}")
        if self._wanted.detect_format and self._format == "raw" and received.size % 512:
            raise UnknownFormat
        if self._wanted.detect_format or self._wanted.unpack_name:
            size = 0 if self._format == "iso" else received.virtual_size or received.size
            detected = {"disk_format": self._format, "min_disk": max(self._image.min_disk, -(-size // layout.GIB))}
        if self._disk and self._disk.contents:
            detected["min_disk"] = max(self._image.min_disk, self._disk.contents.min_disk_gb)
        if saved := self.saved:
            detected["container_format"] = oci.ARCHIVE
            detected |= {"name": saved.tag} if saved.tag and self._wanted.name_after_tag else {}

        def closure() -> None:
            location = self._wanted.url if HttpStore.name in received.stores else None
            # The size is reset so that staged data does not count twice.
            image = self._succeeded(received.stores, location=location, size=None, **detected)
            quota.bytes_more(image.owner or "", received.size * len(received.stores))
            catalogue.activate(image.id, received)
            if self._digest:
                ImageRow.change({"id": image.id}, hash_algo=self._digest.algorithm, hash_value=self._digest.value)

        self._supervisor.commit_success(closure)


def _detect_format(pieces: Iterator[bytes]) -> tuple[str, Iterator[bytes]]:
    """Return qcow2, iso or raw, and an iterator over all of the data. Raise UnknownFormat."""
    head = b""
    while len(head) < layout.HEAD_BYTES and (piece := next(pieces, b"")):
        head += piece
    found = detection.by_head(head[: layout.HEAD_BYTES])
    if not head or found not in detection.READY:
        raise UnknownFormat
    return found, chain([head], pieces)


def _verified(pieces: Iterator[bytes], digest: Digest, expected: str) -> Iterator[bytes]:
    hashed = hashlib.new(digest.algorithm)
    for piece in pieces:
        hashed.update(piece)
        yield piece
    if hashed.hexdigest() != digest.value:
        raise ImportFailed(
            f"the {digest.algorithm} of the image data is {hashed.hexdigest()}, which does not match {expected}"
        )


def lock_file(state_dir: Path, image_id: str, task_id: str) -> Path:
    return storage.path(state_dir, f"{image_id}.{task_id}")


def _processing() -> Any:
    return ImageTaskRow.select().where(ImageTaskRow.status == "processing")


def _end(task_id: str, **columns: Any) -> bool:
    return bool(ImageTaskRow.change({"id": task_id, "status": "processing"}, updated_at=now(), **columns))


def _mark(image: ImageRow, importing: list[str], failed: list[str], **columns: Any) -> None:
    """The two properties by which clients follow an import, each a list of stores."""
    marks = {_IMPORTING: ",".join(importing), "os_glance_failed_import": ",".join(failed)}
    ImageRow.change({"id": image.id}, properties=image.properties | marks, updated_at=now(), **columns)


def discard_data(store: Store, state_dir: Path, task_id: str, message: str) -> None:
    """Log why an unfinished task fails, and remove its data. An image that was being copied keeps its data."""
    if image := store.read(lambda: image_of(task_id)):
        LOG.warning("image %s: task %s: %s", image.id, task_id, message)
        if image.status == "importing":
            offload(storage.remove_bytes, state_dir, image.id)


def fail_task(task_id: str, message: str, *, delete_image: bool = False) -> None:
    """Fail an unfinished task inside a transaction, after `discard_data`. An importing image is queued again."""
    if image := image_of(task_id):
        _end(task_id, status="failure", message=message)
        emptied: dict[str, Any] = {"status": "queued", "size": None} if image.status == "importing" else {}
        _mark(image, [], image.properties.get(_IMPORTING, "").split(","), **emptied)
        if delete_image and emptied and not image.protected:
            catalogue.delete(image.id)
