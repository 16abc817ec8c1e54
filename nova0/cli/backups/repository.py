"""Stores backups as manifests that refer to shared blocks, which are named by their contents."""

from __future__ import annotations

import hmac
import os
import secrets
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from itertools import groupby
from pathlib import Path
from typing import Annotated, NamedTuple, TypeVar

import msgspec
from msgspec import Meta

from nova0.cli.backups import formats, recovery_key
from nova0.cli.backups.manifest import Blob, Manifest
from nova0.cli.backups.storage import READ_ERRORS, Storage
from nova0.cli.failure import Failure
from nova0.objects.backup import MANIFESTS, MARKER, Extent
from nova0.replica.backup_directory import Directory
from nova0.system import atomic_file

PLAIN, ENCRYPTED = 1, 2
BLOCK_BYTES = 4 << 20
MAX_MANIFEST_BYTES = 1 << 30
MAX_MARKER_BYTES = 1 << 16
MAX_CONCURRENT_BLOCKS = 4
_ZEROS = bytes(BLOCK_BYTES)
T = TypeVar("T")
R = TypeVar("R")


class Marker(msgspec.Struct, omit_defaults=True):
    format: int
    id: Annotated[str, Meta(pattern=r"\A[0-9a-f]{8}\Z")]
    cluster: str
    key_check: Annotated[str, Meta(pattern=r"\A[0-9a-f]*\Z")] = ""


class Damaged(Failure):
    """A block or a manifest is missing, corrupt or unreadable."""


class Unreadable(Damaged):
    """The destination works, but reports a read error for one file."""


class _Part(NamedTuple):
    """The share of an extent in one block. Empty `data` stands for zeros."""

    block: int
    start: int
    length: int
    data: bytes


def read_marker(storage: Storage) -> Marker | None:
    """Return None if there is no repository. Raise Failure or OSError."""
    try:
        text = storage.read(MARKER, MAX_MARKER_BYTES)
    except OSError as error:
        if error.errno not in READ_ERRORS:
            raise
        raise OSError(f"{storage}/{MARKER} cannot be read ({os.strerror(error.errno)}): check its disk") from None
    if text is None:
        return None
    try:
        marker = msgspec.json.decode(text, type=Marker)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        raise Failure(f"{storage}/{MARKER} is damaged: {error}") from None
    if marker.format not in (PLAIN, ENCRYPTED):
        raise Failure(f"{storage} was written by a newer release of nova0: upgrade this machine")
    return marker


def block_name(id: str) -> str:
    return f"blocks/{id[:2]}/{id}"


class Repository:
    """An existing repository. Methods raise Failure or OSError.

    A remote repository is locked through a file in `lock_dir`, so that only one command of this machine writes to it.
    """

    def __init__(self, place: Path | Storage, key: str = "", lock_dir: Path | None = None) -> None:
        self.storage = storage = Directory(place) if isinstance(place, Path) else place
        self.path = storage.path if isinstance(storage, Directory) else str(storage)
        self.key, self.written_bytes = key, 0
        if (marker := read_marker(storage)) is None:
            raise Failure(f"{self.path} is not a directory that `nova0 backup --all PATH` has written")
        self.marker, self._format = marker, self._format_of(marker)
        remote_lock = lock_dir and lock_dir / f"backup-{marker.id}.lock"
        self._lock_file = self.path / "lock" if isinstance(self.path, Path) else remote_lock

    @classmethod
    def create(
        cls, place: Path | Storage, cluster: str, key: str = "", lock_dir: Path | None = None, *, replace: bool = False
    ) -> Repository:
        """Open the repository of this cluster, and create it if the place is empty. A key makes it an encrypted one.

        `replace` is for a repository without backups, whose key is unknown.
        """
        storage = Directory(place) if isinstance(place, Path) else place
        try:
            storage.prepare()
        except OSError as error:
            raise Failure(str(error)) from None
        if replace or read_marker(storage) is None:
            id = secrets.token_hex(4)
            check = formats.Encrypted(recovery_key.secret(key), id, cluster).key_check if key else ""
            storage.write(MARKER, msgspec.json.encode(Marker(ENCRYPTED if key else PLAIN, id, cluster, check)))
        repository = cls(storage, key, lock_dir)
        repository.require_cluster(cluster)
        return repository

    def require_cluster(self, cluster: str) -> None:
        """Raise Failure if the backups are those of another cloud."""
        if cluster != self.marker.cluster:
            raise Failure(
                f"{self.path} has the backups of another cloud. `nova0 export SERVER --from PATH` reads disks from it"
            )

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other commands that write to the repository."""
        with atomic_file.locked(self._lock_file) if self._lock_file else nullcontext(True) as held:
            if not held:
                raise Failure(f"another backup or prune is writing to {self.path}: wait until it has ended")
            self.storage.refresh()
            yield

    def new_bitmap(self) -> str:
        """Return an unused name for a dirty bitmap."""
        return f"nova0-{self.marker.id}-{secrets.token_hex(8)}"

    def names(self) -> list[str]:
        """Return the names of all backups, newest first. They start with a number, because clocks can be wrong."""
        suffix, files = self._format.manifest_suffix, self.storage.sizes(MANIFESTS)
        return sorted((Path(one).name.removesuffix(suffix) for one in files if one.endswith(suffix)), reverse=True)

    def up_to(self, name: str | None) -> list[str]:
        """Return the named backup and all older ones, newest first. None stands for the newest."""
        names = self.names()
        if not names or (name is not None and name not in names):
            raise Failure(f"{self.path} has no backup{f' {name}' if name else ''}: see `nova0 backup --list PATH`")
        return names[names.index(name) :] if name else names

    def manifest_file(self, name: str) -> str:
        return f"{MANIFESTS}/{name}{self._format.manifest_suffix}"

    def manifest(self, name: str) -> Manifest:
        """Read a backup's manifest. Raise Damaged."""
        try:
            return msgspec.json.decode(self._read(self.manifest_file(name), MAX_MANIFEST_BYTES), type=Manifest)
        except (ValueError, Unreadable, msgspec.DecodeError, RecursionError) as error:
            raise Damaged(
                f"{self.path}/{self.manifest_file(name)} is damaged ({error}): use another backup, and remove this one "
                f"with `nova0 backup rm {self.path} {name}`"
            ) from None

    def add(self, manifest: Manifest) -> str:
        """Complete a backup by writing its manifest, and return its name."""
        self.storage.refresh()
        if not self.has_all(blob for _, blob in manifest.blobs()):
            raise Damaged(f"blocks have disappeared from {self.path} during the backup, so it was not completed")
        number = max((int(name[:6]) for name in self.names()), default=0) + 1
        name = f"{number:06d}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(manifest.made_at))}"
        file = self.manifest_file(name)
        self.storage.write(file, self._format.pack(file, msgspec.json.encode(manifest)))
        return name

    def has_all(self, blobs: Iterable[Blob]) -> bool:
        """Return whether the files of all blocks exist, without reading them."""
        return all(self.storage.exists(block_name(id)) for blob in blobs for id in blob.blocks.values())

    def read_block(self, id: str) -> bytes:
        """Return a verified block. Raise Damaged."""
        file, remedy = f"{self.path}/{block_name(id)}", f"run `nova0 backup --verify {self.path}`"
        try:
            data = self._read(block_name(id), BLOCK_BYTES)
        except Unreadable as error:
            raise Unreadable(f"{file} is damaged ({error}): {remedy}") from None
        except ValueError:
            data = b""
        if len(data) != BLOCK_BYTES or self._format.block_id(data) != id:
            raise Damaged(f"{file} is missing or damaged: {remedy}")
        return bytes(data)

    def set_aside_if_damaged(self, id: str) -> bool:
        """Read a block once more, because an error can pass. If it is damaged, rename it and return True."""
        with suppress(Damaged):
            self.read_block(id)
            return False
        with suppress(OSError):  # The file is missing, or the medium is read-only.
            self.storage.set_aside(block_name(id))
        return True

    def write(self, size: int, extents: Iterable[Extent], base: Blob | None = None) -> Blob:
        """Store `base` with the extents, which must be in ascending order, written over it.

        If a needed block of `base` is damaged, it is renamed and Damaged is raised.
        """
        before = base.blocks if base else {}

        def read(id: str) -> bytes:
            try:
                return self.read_block(id)
            except Damaged:
                self.set_aside_if_damaged(id)
                raise

        def store(parts: list[_Part]) -> tuple[int, str | None, int]:
            number = parts[0].block
            is_replaced = sum(part.length for part in parts) == BLOCK_BYTES
            data = bytearray(_ZEROS if is_replaced or number not in before else read(before[number]))
            for _, start, length, piece in parts:
                data[start : start + length] = piece or bytes(length)
            if data == _ZEROS:
                return number, None, 0
            if self.storage.exists(name := block_name(id := self._format.block_id(data))):
                return number, id, 0
            self.storage.write(name, packed := self._format.pack(name, data))
            return number, id, len(packed)

        blob = Blob(size, dict(before))
        changes = (part for part in _parts(extents) if part.data or part.block in before)
        for number, id, written in in_parallel(store, (list(one) for _, one in groupby(changes, lambda p: p.block))):
            self.written_bytes += written
            if id:
                blob.blocks[number] = id
            else:
                blob.blocks.pop(number, None)
        return blob

    def write_file(self, path: Path) -> Blob:
        """Store the contents of a file."""
        with path.open("rb") as file:
            size, parts = path.stat().st_size, iter(lambda: file.read(BLOCK_BYTES), b"")
            return self.write(size, (Extent(n * BLOCK_BYTES, len(part), part) for n, part in enumerate(parts)))

    def extents(self, blob: Blob) -> Iterator[Extent]:
        """Yield the verified data of a blob. Raise Damaged."""

        def read(number: int) -> Extent:
            data = self.read_block(blob.blocks[number])[: max(0, blob.size - number * BLOCK_BYTES)]
            return Extent(number * BLOCK_BYTES, len(data), data)

        return in_parallel(read, sorted(blob.blocks))

    def _format_of(self, marker: Marker) -> formats.Format:
        if marker.format == PLAIN and self.key:  # Whoever controls the destination must not get the data in the clear.
            raise Failure(f"{self.path} is not encrypted, so a recovery key does not apply to it")
        if marker.format == PLAIN:
            return formats.Plain()
        if not self.key:
            raise Failure(f"{self.path} is encrypted: give its recovery key with --key-file")
        encrypted = formats.Encrypted(recovery_key.secret(self.key), marker.id, marker.cluster)
        if not hmac.compare_digest(encrypted.key_check, marker.key_check):
            raise Failure(f"this recovery key does not open {self.path}: it belongs to another repository")
        return encrypted

    def _read(self, name: str, max_bytes: int) -> bytes | bytearray:
        """Raise Unreadable or ValueError if the file is damaged, and OSError for any other failure."""
        try:
            packed = self.storage.read(name, 2 * max_bytes)
        except OSError as error:
            if error.errno not in READ_ERRORS:
                raise
            self._require_present()
            raise Unreadable(f"it cannot be read: {os.strerror(error.errno)}") from None
        if packed is None:
            self._require_present()
            raise ValueError("it is missing")
        return self._format.unpack(name, packed, max_bytes)

    def _require_present(self) -> None:
        """Raise OSError if the whole destination is gone, which says nothing about the state of its files."""
        if read_marker(self.storage) != self.marker:
            raise OSError(f"the repository in {self.path} has disappeared: mount its disk again")


def in_parallel(function: Callable[[T], R], values: Iterable[T]) -> Iterator[R]:
    """Yield the results in order. Only a few values are in progress at a time, which bounds the memory."""
    with ThreadPoolExecutor(MAX_CONCURRENT_BLOCKS) as pool:
        running: deque[Future[R]] = deque()
        for value in values:
            running.append(pool.submit(function, value))
            if len(running) == MAX_CONCURRENT_BLOCKS:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()


def _parts(extents: Iterable[Extent]) -> Iterator[_Part]:
    for extent in extents:
        done = 0
        while done < extent.length:
            block, start = divmod(extent.offset + done, BLOCK_BYTES)
            length = min(extent.length - done, BLOCK_BYTES - start)
            yield _Part(block, start, length, extent.data[done : done + length])
            done += length
