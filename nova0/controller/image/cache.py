"""An image's bytes as a file on the controller, wherever they are stored: downloads and hosts are served from it.

What comes from another image store gets its name here only when all of it has the image's SHA-512.
"""

from __future__ import annotations

import errno
import logging
import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import storage
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed, Watch
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
IN_USE_S = 60.0  # after it was asked for a file stays so long: who asked has yet to open it

declare(
    [
        cfg.IntOpt(
            "cache_mb",
            default=10_240,
            min=0,
            help="Size in MiB of the controller's cache for the s3 and http image stores. The least recently used "
            "images are removed first. Images requested in the last minute are kept even above this limit.",
        )
    ],
    group="image",
)


def file_of(state_dir: Path, image: ImageRow | None, watch: Watch = lambda: None) -> Path:
    """Fetched where it is not here, once for all who ask. Raises ImageStoreFailed, StorageFull, FileNotFoundError."""
    if image is None or not image.stored_in():
        raise _gone()
    file = _place(state_dir, image)
    if file.name != image.id and not _touch(file):
        try:
            _bring(state_dir, image, file, watch)
        except storage.ImageGone:
            raise _gone() from None
    return file


def is_here(state_dir: Path, image: ImageRow) -> bool:
    """Whether `file_of` has nothing to fetch; then that stays so for IN_USE_S."""
    file = _place(state_dir, image)
    return file.name == image.id or _touch(file)


def _place(state_dir: Path, image: ImageRow) -> Path:
    own, others = storage.path(state_dir, image.id), set(image.stored_in()) - {storage.FILE}
    is_own = not others or (storage.FILE in image.stored_in() and own.exists())
    return own if is_own else _cached(state_dir, image.id, image.sha512 or "")


def adopt(state_dir: Path, image_id: str, sha512: str, file: Path) -> None:
    """Take a file that has this hash, and is on the disk."""
    with suppress(FileNotFoundError):  # its image was deleted
        _touch(file)
        file.rename(_cached(state_dir, image_id, sha512))
    offload(trim, state_dir)


def trim(state_dir: Path, more: int = 0) -> None:
    """Remove files until `more` bytes fit beside the others."""
    found = []
    for file in storage.folder(state_dir).glob("*.cached"):
        with suppress(FileNotFoundError):
            status = file.stat()
            found.append((status.st_atime, status.st_size, file))
    over = more + sum(size for _, size, _ in found) - (CONF.image.cache_mb << 20)
    for used_at, size, file in sorted(found):
        if over > 0 and abs(time.time() - used_at) >= IN_USE_S:
            file.unlink(missing_ok=True)
            over -= size


def _bring(state_dir: Path, image: ImageRow, file: Path, outer: Watch) -> None:
    names = [name for name in enabled.KINDS if name in image.stored_in()] or image.stored_in()
    coming = storage.path(state_dir, f"{image.id}.coming")
    deadline, name = time.monotonic() + CONF.image.import_timeout_s, names[0]

    def in_time() -> None:
        outer()
        if time.monotonic() > deadline:
            raise ImageStoreFailed(
                name, f"the download took more than {CONF.image.import_timeout_s} s (import_timeout_s)"
            )

    def watch() -> None:
        in_time()
        if not os.fstat(descriptor).st_nlink:
            raise storage.ImageGone

    with storage.awaited(coming, in_time) as descriptor:
        if _touch(file):  # another has brought it meanwhile
            return
        offload(trim, state_dir, image.size or 0)
        storage.check_room(state_dir, image.size)
        for name in names:
            try:
                with enabled.get(state_dir, name).opened(image, watch) as pieces:
                    came = storage.fill(state_dir, descriptor, _at_most(pieces, image.size or 0))
                if came.sha512 != image.sha512:
                    raise ImageStoreFailed(name, f"the stored data does not match image {image.id}")
                break
            except ImageStoreFailed as error:
                LOG.warning("image %s: %s", image.id, error)
                if name == names[-1]:
                    raise
        adopt(state_dir, image.id, came.sha512, coming)


def _at_most(pieces: Iterator[bytes], size: int) -> Iterator[bytes]:
    """With the piece that is too many, by which the hash is another."""
    for piece in pieces:
        yield piece
        size -= len(piece)
        if size < 0:
            return


def _cached(state_dir: Path, image_id: str, sha512: str) -> Path:
    """By its hash too: after a restore an id may get other bytes."""
    return storage.path(state_dir, f"{image_id}.{sha512[:32]}.cached")


def _touch(file: Path) -> bool:
    """Whether it is there. The time of its content stays, by which its hashes for hosts are remembered."""
    try:
        os.utime(file, ns=(time.time_ns(), file.stat().st_mtime_ns))
    except FileNotFoundError:
        return False
    return True


def _gone() -> FileNotFoundError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
