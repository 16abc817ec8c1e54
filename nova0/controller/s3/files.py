"""Writes, reads and removes the data files of objects. DESIGN.md explains how they stay consistent with the index."""

from __future__ import annotations

import fcntl
import hashlib
import os
import secrets
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import BinaryIO

from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes

from nova0.controller.data_files import pins
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.controller.replication import second_copy
from nova0.controller.s3.checksums import Checksum
from nova0.controller.s3.tables import FileRow
from nova0.objects import state_files
from nova0.system import atomic_file
from nova0.system.tasks import note_failure
from nova0.system.threads import offload

DIRECTORY = state_files.OBJECTS.path
BLOCK_BYTES = 1 << 20
RESERVED_BYTES = 64 << 20  # This much disk space is left for the database.
BATCH = 500


@dataclass(frozen=True, kw_only=True)
class Content:
    """Data to be stored. `verify` receives the file's row after the last piece, and raises if a digest is wrong."""

    pieces: Iterable[bytes]
    length: int  # For a form, this is a close lower bound.
    verify: Callable[[FileRow], None] = lambda row: None


def path(state_dir: Path, file_id: str) -> Path:
    return state_dir / DIRECTORY / file_id[:2] / file_id


@contextmanager
def received(state_dir: Path, content: Content, *, algorithm: str, encrypted: bool) -> Iterator[FileRow]:
    """Write a durable file and yield its unsaved row, which the block must commit."""
    file_id, key = secrets.token_hex(16), secrets.token_bytes(32) if encrypted else b""
    marker, final = state_dir / DIRECTORY / "incoming" / file_id, path(state_dir, file_id)
    md5, checksum, cipher = hashlib.md5(usedforsecurity=False), Checksum(algorithm), key and _cipher(key, 0)
    row = FileRow(id=file_id, data_id=file_id, size=0)

    def write(piece: bytes) -> None:
        _check_space(marker.parent, len(piece))
        md5.update(piece)
        checksum.update(piece)
        atomic_file.write_all(file.fileno(), cipher.update(piece) if cipher else piece)

    def finish() -> None:
        os.fsync(file.fileno())
        _make_directories(state_dir, final.parent)
        os.link(marker, final)
        atomic_file.sync_folder(final.parent)
        row.sealed_key = Vault(state_dir).sealed(key.hex()) if key else None

    may_be_committed = False
    with offload(_create, state_dir, marker, content.length) as file:
        try:
            for piece in content.pieces:
                offload(write, piece)
                row.size += len(piece)
            row.etag, row.checksum = md5.hexdigest(), checksum.value()
            content.verify(row)
            offload(finish)
            second_copy.require(state_dir, final)
            may_be_committed = True
            yield row
        except BaseException as error:
            if not may_be_committed or isinstance(error, ApiError):  # In other cases, `sweep` consults the index.
                offload(_unlink, final, marker)
            raise
        marker.unlink(missing_ok=True)


class Reader:
    """An open object, whose files stay on disk until `close`. Raises FileNotFoundError if they were removed."""

    def __init__(self, state_dir: Path, files: list[FileRow]) -> None:
        self.files, self._state_dir = files, state_dir
        self._first = path(state_dir, files[0].id).open("rb", buffering=0)
        if not _lock(self._first, fcntl.LOCK_SH) or not path(state_dir, files[0].id).exists():
            self.close()
            raise FileNotFoundError(self._first.name)

    def close(self) -> None:
        self._first.close()

    def regions(self, start: int, stop: int) -> Iterator[tuple[FileRow, int, int, int]]:
        """Yield the row, descriptor, offset and length for each file that holds a part of this byte range."""
        position = 0
        for row in self.files:
            offset, end = max(0, start - position), min(row.size, stop - position)
            if offset < end:
                with path(self._state_dir, row.id).open("rb", buffering=0) as file:
                    yield row, file.fileno(), offset, end - offset
            position += row.size

    def read(self, start: int, stop: int) -> Iterator[bytes]:
        """Yield a byte range in decrypted blocks."""
        for row, descriptor, offset, length in self.regions(start, stop):
            cipher = row.sealed_key and _cipher(self._key(row), offset)
            for position in range(offset, offset + length, BLOCK_BYTES):
                count = min(BLOCK_BYTES, offset + length - position)
                block = offload(os.pread, descriptor, count, position)
                if len(block) != count:
                    raise OSError(f"{path(self._state_dir, row.id)} is truncated: restore it from a backup")
                yield cipher.update(block) if cipher else block

    def _key(self, row: FileRow) -> bytes:
        if key := Vault(self._state_dir).opened(row.sealed_key or ""):
            return bytes.fromhex(key)
        raise OSError(f"an object was encrypted with another {KEY_FILE}: restore that file from a backup")


def of(data_id: str) -> list[FileRow]:
    """Return the files of an object or upload in order. Call it inside a transaction."""
    return FileRow.where("data_id = ? AND NOT released ORDER BY number", data_id)


def release(data_id: str) -> list[FileRow]:
    """Mark the files of an object or upload as unused. Pass the result to `remove` after the commit."""
    rows = of(data_id)
    FileRow.change({"data_id": data_id}, released=True)
    return rows


def release_part(row: FileRow) -> FileRow:
    """Take one file out of its upload, and mark it as unused."""
    row.data_id = row.id
    FileRow.change({"id": row.id}, data_id=row.id, released=True)
    return row


def remove(store: Store, state_dir: Path, released: list[FileRow]) -> None:
    """Remove released files. Those that a download or a backup still reads are left for `sweep`."""
    if released:
        try:
            removed = offload(_remove_unused, state_dir, released)
            for start in range(0, len(removed), BATCH):
                store.write(partial(_forget, removed[start : start + BATCH]))
        except (OSError, StoreUnavailable) as error:
            note_failure(error)


def sweep(store: Store, state_dir: Path) -> None:
    """Remove the files that interrupted uploads and deferred deletions have left."""
    incoming = state_dir / DIRECTORY / "incoming"
    for marker in offload(lambda: list(incoming.glob("*"))):
        with suppress(FileNotFoundError), marker.open("rb") as file:
            # A writer locks its file just after creating it.
            if abs(time.time() - marker.stat().st_mtime) > 10 and _lock(file, fcntl.LOCK_EX):
                is_indexed = store.write(partial(FileRow.one, "id", marker.name))  # It follows any queued commit.
                offload(_unlink, *([] if is_indexed else [path(state_dir, marker.name)]), marker)
    remove(store, state_dir, store.read(lambda: FileRow.where("released ORDER BY data_id, number")))


@contextmanager
def retained(state_dir: Path) -> Iterator[None]:
    """Defer the removal of all files during the block, so that a backup can read those of its database snapshot."""
    with ExitStack() as stack:
        with suppress(FileNotFoundError):
            descriptor = os.open(state_dir / DIRECTORY / "lock", os.O_RDONLY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _create(state_dir: Path, marker: Path, length: int) -> BinaryIO:
    _make_directories(state_dir, marker.parent)
    _check_space(marker.parent, length)
    file = open(marker, "xb", buffering=0, opener=partial(os.open, mode=0o600))  # noqa: SIM115
    _lock(file, fcntl.LOCK_SH)
    return file


def _make_directories(state_dir: Path, directory: Path) -> None:
    """Durably create a directory inside the object store, and the store itself if necessary."""
    if not directory.is_dir():
        for one in (state_dir / DIRECTORY, directory):
            one.mkdir(0o700, exist_ok=True)
            atomic_file.sync_folder(one.parent)
        (state_dir / DIRECTORY / "lock").touch(0o600)


def _check_space(directory: Path, length: int) -> None:
    if shutil.disk_usage(directory).free - RESERVED_BYTES < length:
        raise AwsError("InsufficientStorage", "The controller's disk is full. Nothing was stored.", 507)


def _remove_unused(state_dir: Path, released: list[FileRow]) -> list[str]:
    removed: list[str] = []
    with (state_dir / DIRECTORY / "lock").open("ab") as lock:
        if not _lock(lock, fcntl.LOCK_SH):
            return []
        for _, group in groupby(released, key=lambda row: row.data_id):
            ids = [row.id for row in group]
            with ExitStack() as stack:
                with suppress(FileNotFoundError):
                    if not _lock(stack.enter_context(path(state_dir, ids[0]).open("rb")), fcntl.LOCK_EX):
                        continue
                for one in ids:
                    pins.unlink(path(state_dir, one), state_dir / DIRECTORY)
            removed += ids
    return removed


def _forget(file_ids: list[str]) -> None:
    FileRow.write(f"DELETE FROM s3_file WHERE id IN {placeholders(len(file_ids))}", file_ids, deleting=True)  # noqa: S608


def _lock(file: BinaryIO, mode: int) -> bool:
    try:
        fcntl.flock(file, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _unlink(*paths: Path) -> None:
    for one in paths:
        one.unlink(missing_ok=True)


def _cipher(key: bytes, offset: int) -> CipherContext:
    """Return AES-256 in counter mode at a byte offset. Each file has its own key, so the counter starts at zero."""
    context = Cipher(algorithms.AES(key), modes.CTR((offset // 16).to_bytes(16))).encryptor()
    context.update(bytes(offset % 16))
    return context
