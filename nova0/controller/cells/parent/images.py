"""Transfers images to and from a cell. An interrupted transfer resumes where it stopped."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import NoneType
from weakref import WeakValueDictionary

import msgspec
from gevent.lock import Semaphore

from nova0.controller.cells import image_files
from nova0.controller.cells.parent import copies
from nova0.controller.cells.parent.client import CHECK_INTERVAL_S, UPLINK, Actor, CellUnreachable, Link
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.image import cache, catalogue, remote_images, storage
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.objects.cell import ImageProgress
from nova0.objects.image import ImageRef

RANGE_BYTES = 2 << 20
RANGE_TIMEOUT_S = 600.0
ACTIVATION_TIMEOUT_S = 3600.0  # The cell hashes the image, and may upload it to its own image store.

_locks: WeakValueDictionary[tuple[str, str], Semaphore] = WeakValueDictionary()


def send(link: Link, store: Store, state_dir: Path, image_id: str, actor: Actor) -> None:
    """Make an image, with its kernel and ramdisk, usable by the actor's project in a cell."""
    image = store.read(lambda: catalogue.ref(image_id))
    if image is None:
        raise BadRequest(f"Image {image_id} is not active.")
    for part in image.parts():
        path, description = f"{UPLINK}/images/{part.id}", msgspec.structs.replace(part, kernel=None, ramdisk=None)
        store.write(partial(copies.record, link.name, copies.IMAGE, part.id, ""))
        if link.call("PUT", path, description, ImageProgress, actor).is_active:
            continue
        with _exclusive(link, part.id):
            progress = link.call("PUT", path, description, ImageProgress, actor)
            if not progress.is_active:
                _upload(link, store, state_dir, part, min(progress.received, part.size))
                link.call("POST", f"{path}/activation", None, NoneType, timeout_s=ACTIVATION_TIMEOUT_S)


def fetch(
    link: Link, store: Store, state_dir: Path, image_id: str, *, source: ImageRef, path: str, actor: Actor
) -> None:
    """Download the data at `path` into a queued image, and activate the image."""
    if not store.write(lambda: remote_images.prepare_download(image_id, source, link.name)):
        return
    if source.size > storage.room(state_dir) + image_files.received_bytes(state_dir, image_id):
        raise ApiError(507, f"The controller does not have enough free space for image {image_id}.")
    for start in range(image_files.received_bytes(state_dir, image_id), source.size, RANGE_BYTES):
        link.watch()
        data = read_range(link, path, actor, start, min(start + RANGE_BYTES, source.size))
        image_files.write(state_dir, image_id, start, [data])
    image_files.activate(store, state_dir, image_id, source)


def read_range(link: Link, path: str, actor: Actor, start: int, stop: int) -> bytes:
    """Return the bytes from `start` up to, but not including, `stop`."""
    headers = {"Range": f"bytes={start}-{stop - 1}"}
    data = link.checked(link.request("GET", path, actor=actor, headers=headers, timeout_s=RANGE_TIMEOUT_S)).body
    if len(data) != stop - start:
        raise CellUnreachable(link.name, "it sent a range of the wrong length")
    return data


def _upload(link: Link, store: Store, state_dir: Path, image: ImageRef, offset: int) -> None:
    try:
        file = cache.file_of(state_dir, store.read(lambda: ImageRow.one("id", image.id)), link.watch)
        blocks = storage.send(state_dir, file.name, offset, image.size)
    except (OSError, ImageStoreFailed, storage.StorageFull):
        raise BadRequest(f"The data of image {image.id} cannot be read. See the controller's log.") from None
    headers = {"Content-Type": "application/octet-stream", "Content-Length": str(image.size - offset)}
    path = f"{UPLINK}/images/{image.id}/data?offset={offset}"
    link.checked(link.request("PUT", path, blocks, headers=headers, timeout_s=math.inf))


@contextmanager
def _exclusive(link: Link, image_id: str) -> Iterator[None]:
    """Let only one request of this process send an image to a cell at a time."""
    lock = _locks.setdefault((link.name, image_id), Semaphore())
    while not lock.acquire(timeout=CHECK_INTERVAL_S):
        link.watch()
    try:
        yield
    finally:
        lock.release()
