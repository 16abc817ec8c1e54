"""Image bytes on disk: taken in by pieces with bounded memory, hashed while they come, whole or not at all.

A file that is being received is locked, not marked in the store: whatever kills its writer frees it.
"""

from __future__ import annotations

import errno
import fcntl
import glob
import hashlib
import logging
import os
import shutil
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import IO

import gevent

from nova0 import log
from nova0.controller.data_files import pins
from nova0.controller.db.store import CommitUnknown
from nova0.controller.replication import second_copy
from nova0.disk_image import inspection
from nova0.system import atomic_file, free_space
from nova0.system.fair_share import Slots
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)

FILE = "file"  # this folder as an image store
_LOCK_S = 0.1  # between two tries of a lock
_inspections = Slots(inspection.MAX_CONCURRENT)
VOLUME_COPY = "copy-"  # It begins the name of a temporary file of a volume's backup or restore.
_BLOCK = 1024 * 1024  # bytes handed to a thread at a time, in and out
_SPARE_BYTES = 64 * 1024 * 1024  # left free for the store, which shares the disk


class UploadBusy(Exception):
    """Somebody else is uploading this image now."""


class ImageGone(Exception):
    """The image was deleted while its bytes came."""


class StorageFull(Exception):
    """No room; the message says how much is free. `too_large`: there is some, only this image needs more."""

    def __init__(self, message: str, too_large: bool = False) -> None:
        super().__init__(message)
        self.too_large = too_large


@dataclass(frozen=True)
class Received:
    """What came, and the image stores in which it is durable."""

    size: int
    md5: str
    sha512: str
    virtual_size: int | None = None
    stores: tuple[str, ...] = (FILE,)


Keep = Callable[[Path, Received], AbstractContextManager[Received]]


def folder(state_dir: Path) -> Path:
    return state_dir / "images"


def make_folder(state_dir: Path) -> None:
    """Where images are, in files of 0600: not listed by others, but passed through (a host keeps its own below it)."""
    folder(state_dir).mkdir(parents=True, exist_ok=True, mode=0o711)
    folder(state_dir).chmod(0o711)


def names_a_file(image_id: str) -> bool:
    """The API makes no other ids, but rows may come from a backup or from another machine's database."""
    return "/" not in image_id and "\0" not in image_id and image_id not in ("", ".", "..")


def path(state_dir: Path, image_id: str) -> Path:
    """Where an image's bytes are. Raises FileNotFoundError for an id that would lead out of their folder."""
    if not names_a_file(image_id):
        raise FileNotFoundError(errno.ENOENT, "invalid image file name", image_id)
    return folder(state_dir) / image_id


def remove(state_dir: Path, image_id: str) -> None:
    """Remove all files of an image. Idempotent."""
    _remove_data(state_dir, image_id)
    for left in folder(state_dir).glob(f"{glob.escape(image_id)}.*"):
        left.unlink(missing_ok=True)
    _sync_removals(state_dir)


def remove_bytes(state_dir: Path, image_id: str) -> None:
    """Remove what an import has left of an image that stays."""
    _remove_data(state_dir, image_id)
    for place in (_part, _lock):
        place(state_dir, image_id).unlink(missing_ok=True)


def remove_staged(state_dir: Path, image_id: str) -> None:
    pins.unlink(staged(state_dir, image_id), folder(state_dir))
    _sync_removals(state_dir)


def _sync_removals(state_dir: Path) -> None:
    """Keep a power cut from bringing back a file after its operation has ended, because nothing would remove it."""
    with suppress(FileNotFoundError):
        atomic_file.sync_folder(folder(state_dir))


def _remove_data(state_dir: Path, image_id: str) -> None:
    pins.unlink(path(state_dir, image_id), folder(state_dir))
    remove_staged(state_dir, image_id)
    shutil.rmtree(pull_directory(state_dir, image_id), ignore_errors=True)


def pull_directory(state_dir: Path, image_id: str) -> Path:
    """Return the directory that holds the layers of an OCI image while they are downloaded."""
    return path(state_dir, f"{image_id}.pull")


def staged(state_dir: Path, image_id: str) -> Path:
    """Where bytes wait for their import."""
    return path(state_dir, f"{image_id}.staged")


def fetched(state_dir: Path, image_id: str) -> Path:
    """Where a snapshot lies that came from its host and is not yet taken in."""
    return path(state_dir, f"{image_id}.fetched")


def remove_fetched(state_dir: Path, image_id: str) -> None:
    for left in (fetched(state_dir, image_id), _part(state_dir, f"{image_id}.fetched")):
        left.unlink(missing_ok=True)
    _sync_removals(state_dir)


def send(state_dir: Path, image_id: str, start: int, stop: int) -> Iterator[bytes]:
    """Bytes [start, stop) in blocks, each read on a real thread. Opened at once: a later delete does not cut it."""
    file = open(path(state_dir, image_id), "rb")  # noqa: SIM115 - closed by the generator it is given to
    return _blocks(file.fileno(), file.close, start, stop)


def _blocks(descriptor: int, close: Callable[[], None], start: int, stop: int) -> Iterator[bytes]:
    try:
        while start < stop:
            block = offload(os.pread, descriptor, min(_BLOCK, stop - start), start)
            if not block:
                raise OSError(errno.EIO, "the image file was truncated")
            start += len(block)
            yield block
    finally:
        close()


def blocks_of(file: IO[bytes], watch: Callable[[], None] = lambda: None) -> Iterator[bytes]:
    while block := offload(file.read, _BLOCK):
        watch()
        yield block


def _part(state_dir: Path, image_id: str) -> Path:
    return path(state_dir, f"{image_id}.part")


def _lock(state_dir: Path, image_id: str) -> Path:
    """Held for all of an upload: the file that came loses its name before the image's row knows of it."""
    return path(state_dir, f"{image_id}.lock")


def receive(
    state_dir: Path,
    image_id: str,
    pieces: Iterable[bytes],
    length: int | None,
    *,
    saving: AbstractContextManager[str | None],
    done: Callable[[Received], None],
    keep: Keep | None = None,
) -> None:
    """Take in an image. `saving` holds, and `done` runs, while the image is locked for this upload alone: `saving`
    gives the disk format the image is said to have (None: it is not looked into) and raises where it has bytes already,
    `done` records them. `keep` holds around `done`, and puts the file where it stays; default: under the image's id.

    Nothing is left when this raises: UploadBusy, ImageGone, StorageFull, layout.BadFormat, or whatever `pieces` (the
    sender stopped), `saving`, `keep` or `done` raise.
    """
    make_folder(state_dir)
    check_room(state_dir, length)
    part, keep = _part(state_dir, image_id), keep or partial(renamed, path(state_dir, image_id))
    with held(_lock(state_dir, image_id)), held(part) as descriptor, saving as declared:
        received = fill(state_dir, descriptor, pieces)
        is_empty = declared == "raw" and not received.size  # from a client without a file and a terminal
        if declared is not None and not is_empty:
            with _inspections.take(log.current_project()):
                received = replace(received, virtual_size=inspection.inspect(descriptor, declared))
        with keep(part, received) as kept:
            done(kept)


@contextmanager
def renamed(final: Path, part: Path, received: Received) -> Iterator[Received]:
    """A `keep`, once it is given `final`."""
    try:
        os.rename(part, final)
    except FileNotFoundError:
        raise ImageGone(final.name) from None
    try:
        offload(atomic_file.sync_folder, final.parent)
        second_copy.require(final.parent.parent, final)
        yield received
    except (CommitUnknown, gevent.GreenletExit):
        raise  # the image may be active: its bytes stay
    except BaseException:
        final.unlink(missing_ok=True)
        raise


def fill(state_dir: Path, descriptor: int, pieces: Iterable[bytes]) -> Received:
    """Make these the durable content of an open file. Raises StorageFull; ImageGone where it loses its name."""
    sink = _Sink(descriptor)
    try:
        os.ftruncate(descriptor, 0)
        os.lseek(descriptor, 0, os.SEEK_SET)
        for block in _gathered(pieces):
            check_room(state_dir, len(block))
            offload(sink.take, block)
        offload(os.fsync, descriptor)
    except OSError as error:
        if atomic_file.is_full(error):
            raise _full(state_dir, error) from None
        raise
    return Received(sink.size, sink.md5.hexdigest(), sink.sha512.hexdigest())


@contextmanager
def held(file: Path) -> Iterator[int]:
    """The descriptor of a file that is made and locked for this time, and removed after it. Raises UploadBusy."""
    descriptor = os.open(file, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UploadBusy(file.name) from None
        if not _is_still(file, descriptor):  # another holder ended between our open and our lock
            raise UploadBusy(file.name)
        try:
            yield descriptor
        finally:
            if _is_still(file, descriptor):  # not when it was given another name
                file.unlink(missing_ok=True)
    finally:
        os.close(descriptor)


@contextmanager
def awaited(file: Path, watch: Callable[[], None]) -> Iterator[int]:
    """As `held`, once it is free. `watch` ends the waiting by raising."""
    with ExitStack() as stack:
        while True:
            with suppress(UploadBusy):
                descriptor = stack.enter_context(held(file))
                break
            watch()
            gevent.sleep(_LOCK_S)
        yield descriptor


@contextmanager
def abandoned(state_dir: Path, image_id: str) -> Iterator[bool]:
    """Whether nobody uploads it; then nobody can while this holds, and what came of it is removed."""
    with ExitStack() as stack:
        try:
            stack.enter_context(held(_lock(state_dir, image_id)))
        except UploadBusy:
            yield False
        else:
            _part(state_dir, image_id).unlink(missing_ok=True)
            yield True


def remove_abandoned(state_dir: Path) -> None:
    """Remove what was coming in for a process that is dead: no quota counts it."""
    for file in offload(lambda: list(folder(state_dir).glob("*.*"))):
        image_id, _, ending = file.name.partition(".")
        if ending in ("part", "lock") and image_id:
            with abandoned(state_dir, image_id):
                pass
        elif ending == "coming":
            with suppress(UploadBusy), held(file):
                pass


def _is_still(part: Path, descriptor: int) -> bool:
    try:
        return os.path.samestat(os.stat(part), os.fstat(descriptor))
    except FileNotFoundError:
        return False


def _gathered(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Small pieces joined, so that a slow sender does not cost a thread switch each."""
    held = bytearray()
    for piece in pieces:
        held += piece
        if len(held) >= _BLOCK:
            yield bytes(held)
            held.clear()
    if held:
        yield bytes(held)


class _Sink:
    def __init__(self, descriptor: int) -> None:
        # One of its own: a thread that takes a block goes on when its greenlet is killed and closes the file.
        self._descriptor = os.dup(descriptor)
        weakref.finalize(self, os.close, self._descriptor)
        self.md5 = hashlib.md5(usedforsecurity=False)  # Glance's `checksum`; trust rests on sha512
        self.sha512 = hashlib.sha512()
        self.size = 0

    def take(self, block: bytes) -> None:
        self.md5.update(block)
        self.sha512.update(block)
        self.size += len(block)
        if not os.fstat(self._descriptor).st_nlink:  # `remove` took its name away: the rest is not worth reading
            raise ImageGone
        atomic_file.write_all(self._descriptor, block)


def room(state_dir: Path) -> int:
    """Bytes that may still be put there."""
    make_folder(state_dir)
    return max(0, _usable_bytes(state_dir))


def _usable_bytes(state_dir: Path) -> int:
    usage = shutil.disk_usage(folder(state_dir))
    return usage.free - max(_SPARE_BYTES, free_space.reserve_of(usage.total))


def check_room(state_dir: Path, length: int | None) -> None:
    free = _usable_bytes(state_dir)
    if free < (length or 1):
        raise _full(state_dir, too_large=free > 0)


def _full(state_dir: Path, error: OSError | None = None, too_large: bool = False) -> StorageFull:
    free = max(0, _usable_bytes(state_dir))
    LOG.error(
        "images: cannot write to %s: %s (%d bytes free)", folder(state_dir), error or "not enough free space", free
    )
    return StorageFull(
        f"The controller's image storage is full: {free / 2**30:.1f} GiB are free. The upload was discarded. Delete "
        "images, or ask the operator to free space or move state_path to a larger disk; then upload it again.",
        too_large,
    )
