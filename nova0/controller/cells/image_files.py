"""Assembles an image that arrives from another cloud in pieces, and activates it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.image import catalogue, storage
from nova0.controller.image.copies import Copies
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.disk_image.layout import BadFormat
from nova0.objects.image import ImageRef
from nova0.system import atomic_file
from nova0.system.threads import offload


def received_bytes(state_dir: Path, image_id: str) -> int:
    try:
        return storage.fetched(state_dir, image_id).stat().st_size
    except FileNotFoundError:
        return 0


def write(state_dir: Path, image_id: str, offset: int, pieces: Iterable[bytes]) -> None:
    """Write data at an offset, and keep whatever has arrived if `pieces` raises an error.

    A sender that was cut off may still be writing. No lock is needed, because it writes the same bytes.
    """
    if offset > received_bytes(state_dir, image_id):
        raise Conflict(f"Image {image_id} has no data before offset {offset}.")
    storage.make_folder(state_dir)
    with _storage_errors(image_id):
        for piece in pieces:
            storage.check_room(state_dir, len(piece))
            offload(_write_at, storage.fetched(state_dir, image_id), offset, piece)
            offset += len(piece)


def activate(store: Store, state_dir: Path, image_id: str, expected: ImageRef) -> None:
    """Verify the received data and store it as a queued image. Data that is invalid is discarded."""
    copies = Copies(store, state_dir, image_id, [enabled.default()])

    @contextmanager
    def keep(part: Path, received: storage.Received) -> Iterator[storage.Received]:
        if received.sha512 != expected.sha512:
            raise BadFormat("its data does not match its checksum")
        with copies.keep(part, received) as kept:
            yield kept

    def record(received: storage.Received) -> None:
        if not store.write(lambda: catalogue.activate(image_id, received)):
            raise storage.ImageGone

    write(state_dir, image_id, 0, [b""])  # An empty image has no file yet.
    try:
        with _storage_errors(image_id), open(storage.fetched(state_dir, image_id), "rb") as file:
            blocks, disk_format = storage.blocks_of(file), nullcontext(expected.disk_format)
            storage.receive(state_dir, image_id, blocks, expected.size, saving=disk_format, done=record, keep=keep)
    except BadRequest:
        offload(storage.remove_fetched, state_dir, image_id)
        raise
    offload(storage.remove_fetched, state_dir, image_id)


def _write_at(path: Path, offset: int, data: bytes) -> None:
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY, 0o600)
    try:
        os.lseek(descriptor, offset, os.SEEK_SET)
        atomic_file.write_all(descriptor, data)
    finally:
        os.close(descriptor)


@contextmanager
def _storage_errors(image_id: str) -> Iterator[None]:
    try:
        yield
    except storage.UploadBusy:
        raise ApiError(503, f"Image {image_id} is still being stored.") from None
    except storage.ImageGone:
        raise BadRequest(f"Image {image_id} was deleted during the transfer.") from None
    except BadFormat as error:
        raise BadRequest(f"Image {image_id} was refused: {error}.") from None
    except (storage.StorageFull, ImageStoreFailed) as error:
        raise ApiError(507, f"Image {image_id} cannot be stored: {error}") from None
