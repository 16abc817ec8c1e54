"""Stores backups as manifests that refer to shared blocks, which are named by their contents."""

from __future__ import annotations

import hmac
import os
import secrets
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from itertools import groupby
from pathlib import Path
from typing import NamedTuple, TypeVar

import msgspec

from nova0.objects.backup import BLOCK_BYTES as BLOCK_BYTES
from nova0.objects.backup import MANIFESTS, MARKER, MARKER_COPY_SUFFIX, Extent
from nova0.repository import formats, marker, recovery_key
from nova0.repository.block_index import BlockIndex
from nova0.repository.block_index import block_name as block_name
from nova0.repository.directory import Directory
from nova0.repository.locks import Locks
from nova0.repository.manifest import Blob, Manifest
from nova0.repository.marker import ENCRYPTED as ENCRYPTED
from nova0.repository.marker import PLAIN as PLAIN
from nova0.repository.marker import Marker as Marker
from nova0.repository.marker import read_marker as read_marker
from nova0.repository.outages import Outages
from nova0.repository.storage import READ_ERRORS, Storage
from nova0.system.failure import Failure

MAX_MANIFEST_BYTES = 1 << 30
MAX_CONCURRENT_BLOCKS = 4
WAIT_INTERVAL_S = 5.0
PROTECTED_SUFFIX, DELETION_SUFFIX = ".protected", ".deletion"
_ZEROS = bytes(BLOCK_BYTES)
T = TypeVar("T")
R = TypeVar("R")


class Damaged(Failure):
    """A block or a manifest is missing, corrupt or unreadable."""


class Unreadable(Damaged):
    """The destination works, but reports a read error for one file."""


class _Part(NamedTuple):
    """The share of an extent in one block. Empty `data` stands for zeros."""

    block: int
    start: int
    length: int
    data: memoryview


class Repository:
    """An existing repository. Methods raise Failure or OSError, and wait out an outage of a remote destination.

    A remote repository is locked through files in `lock_dir`, so the locks apply only to the commands of this machine.
    """

    def __init__(self, place: Path | Storage, key: str = "", lock_dir: Path | None = None) -> None:
        self.storage: Storage = Directory(place) if isinstance(place, Path) else place
        self.path = self.storage.path if isinstance(self.storage, Directory) else str(self.storage)
        self.key, self.written_bytes = key, 0
        self.intact: set[str] = set()  # This object has read and verified these blocks.
        self.outages = Outages()
        self.missing_backup_advice = f"see `nova0 backup list {self.path}`"
        self.marker_file, self.marker, self._format = self._open()
        remote_lock = lock_dir and lock_dir / f"backup-{self.marker.id}.lock"
        self.locks = Locks(self.path / "lock" if isinstance(self.path, Path) else remote_lock, str(self.path))
        self._is_writing = False
        self._index_state: set[str] | None = None
        self.index = BlockIndex(self._list)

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
            cause = f"{storage} cannot hold backups ({error.strerror}): name a writable directory"
            raise Failure(cause if isinstance(storage, Directory) and error.errno else str(error)) from None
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
        """Exclude other writers, and list the blocks. Nested calls share that listing."""
        if self._is_writing:
            yield
            return
        with self.locks.writing():
            if self.marker_file != MARKER:
                self._write(MARKER, msgspec.json.encode(self.marker))
                self.marker_file = MARKER
            self._index_state, self.index = self._state(self._list(MANIFESTS)), BlockIndex(self._list)
            self.list_blocks()
            self._is_writing = True
            try:
                yield
            finally:
                self._is_writing = False

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Keep others from deleting backups and blocks."""
        with self.locks.reading():
            if not self._is_writing:
                self._index_state, self.index = None, BlockIndex(self._list)
            yield

    def list_blocks(self) -> None:
        """Complete the index, with several requests at a time."""
        list(self.in_parallel(self.index.folder, self.index.unlisted_folders()))

    def new_bitmap(self) -> str:
        """Return an unused name for a dirty bitmap."""
        return f"nova0-{self.marker.id}-{secrets.token_hex(8)}"

    def names(self) -> list[str]:
        """Return the names of all backups, newest first. They start with a number, because clocks can be wrong."""
        return _named(self._list(MANIFESTS), self._format.manifest_suffix)

    def up_to(self, name: str | None) -> list[str]:
        """Return the named backup and all older ones, newest first. None stands for the newest."""
        names = self.names()
        if not names or (name is not None and name not in names):
            raise Failure(f"{self.path} has no backup{f' {name}' if name else ''}: {self.missing_backup_advice}")
        return names[names.index(name) :] if name else names

    def protected(self) -> set[str]:
        """Return the backups that must not be deleted."""
        return set(_named(self._list(MANIFESTS), PROTECTED_SUFFIX))

    def set_protected(self, name: str, is_protected: bool) -> None:
        with self.locks.reading():
            file = f"{MANIFESTS}/{self.up_to(name)[0]}{PROTECTED_SUFFIX}"
            self._write(file, b"") if is_protected else self._delete(file)

    def manifest_file(self, name: str) -> str:
        return f"{MANIFESTS}/{name}{self._format.manifest_suffix}"

    def manifest_sizes(self) -> list[int]:
        files = self._list(MANIFESTS)
        return [files[self.manifest_file(name)] for name in _named(files, self._format.manifest_suffix)]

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
        self._require_present()
        if self._state(files := self._list(MANIFESTS)) != self._index_state:  # Somebody may have deleted blocks.
            self.index = BlockIndex(self._list)
        if not self.has_all(blob for _, blob in manifest.blobs()):
            raise Damaged(f"blocks have disappeared from {self.path} during the backup, so it was not completed")
        names = _named(files, self._format.manifest_suffix)
        number = max((int(name[:6]) for name in names), default=0) + 1
        name = f"{number:06d}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(manifest.made_at))}"
        for one in {name, *names}.difference(_named(files, MARKER_COPY_SUFFIX)):
            self._write(f"{MANIFESTS}/{one}{MARKER_COPY_SUFFIX}", msgspec.json.encode(self.marker))
        file = self.manifest_file(name)
        self._write(file, self._format.pack(file, msgspec.json.encode(manifest)))
        return name

    def delete_backups(self, names: Collection[str]) -> None:
        """Delete manifests, and then the copies of the marker that no manifest needs."""
        for name in names:
            self._delete(self.manifest_file(name))
        files = self._list(MANIFESTS)
        for name in set(_named(files, MARKER_COPY_SUFFIX)).difference(_named(files, self._format.manifest_suffix)):
            self._delete(f"{MANIFESTS}/{name}{MARKER_COPY_SUFFIX}")

    def delete_blocks(self, files: Collection[str]) -> int:
        """Delete files of the index, and return their bytes."""
        freed = sum(map(self.index.size, files))
        if files:
            self._announce_deletion()
            try:
                list(self.in_parallel(self._delete, files))
            finally:
                self._announce_deletion()
        for file in files:
            self.index.discard(file)
        return freed

    def has_all(self, blobs: Iterable[Blob]) -> bool:
        """Return whether the files of all blocks exist, without reading them."""
        return all(id in self.index for blob in blobs for id in blob.blocks.values())

    def block_id(self, data: bytes) -> str:
        """Return the name that a block with this data would have. Shorter data is padded with zeros."""
        return self._format.block_id(data.ljust(BLOCK_BYTES, b"\0"))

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
        self.intact.add(id)
        return bytes(data)

    def set_aside_if_damaged(self, id: str) -> bool:
        """Read a block once more, because an error can pass. If it is damaged, rename it and return True."""
        with suppress(Damaged):
            self.read_block(id)
            return False
        with suppress(OSError):  # The file is missing, or the medium is read-only.
            self.storage.set_aside(block_name(id))
            self.index.discard(block_name(id))
            self._announce_deletion()
        return True

    def write(
        self, size: int, extents: Iterable[Extent], base: Blob | None = None, waiting: Callable[[], None] | None = None
    ) -> Blob:
        """Store `base` with the extents, which must be in ascending order, written over it.

        A block of `base` is read only if the extents change a part of it. If it is damaged, it is renamed and Damaged
        is raised. `waiting` is called every few seconds while the destination is slow or unreachable.
        """
        before = base.blocks if base else {}

        def read(id: str) -> bytes:
            try:
                return self.read_block(id)
            except Damaged:
                self.set_aside_if_damaged(id)
                raise

        def store(parts: list[_Part]) -> tuple[int, str | None, int]:
            number, changed = parts[0].block, sum(part.length for part in parts)
            if changed == BLOCK_BYTES:
                data: bytes | bytearray = b"".join(part.data or bytes(part.length) for part in parts)
            else:
                is_replaced = number not in before or changed == size - number * BLOCK_BYTES
                data = block = bytearray(_ZEROS if is_replaced else read(before[number]))
                for _, start, length, piece in parts:
                    block[start : start + length] = piece or bytes(length)
            if data == _ZEROS:
                return number, None, 0
            if (id := self._format.block_id(data)) in self.index:
                return number, id, 0
            self._write(name := block_name(id), packed := self._format.pack(name, data))
            self.index.add(name, len(packed))
            return number, id, len(packed)

        blob = Blob(size, dict(before))
        blocks = (list(parts) for _, parts in groupby(_parts(extents, before), lambda part: part.block))
        for number, id, written in self.in_parallel(store, blocks, waiting):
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

    def write_blob(self, data: bytes) -> Blob:
        return self.write(len(data), [Extent(0, len(data), data)])

    def extents(self, blob: Blob) -> Iterator[Extent]:
        """Yield the verified data of a blob. Raise Damaged."""

        def read(number: int) -> Extent:
            data = self.read_block(blob.blocks[number])[: max(0, blob.size - number * BLOCK_BYTES)]
            return Extent(number * BLOCK_BYTES, len(data), data)

        return self.in_parallel(read, sorted(blob.blocks))

    def read_blob(self, blob: Blob, max_bytes: int) -> bytes:
        """Return the whole of a small blob. Raise Damaged."""
        if blob.size > max_bytes:
            raise Damaged(f"{self.path} has a file of {blob.size} bytes where at most {max_bytes} are allowed")
        data = bytearray(blob.size)
        for extent in self.extents(blob):
            data[extent.offset : extent.offset + extent.length] = extent.data
        return bytes(data)

    def in_parallel(
        self, function: Callable[[T], R], values: Iterable[T], waiting: Callable[[], None] | None = None
    ) -> Iterator[R]:
        """Yield the results in order. Only a few values are in progress at a time, which bounds the memory."""

        def first() -> R:
            while waiting and not wait([running[0]], WAIT_INTERVAL_S).done:
                waiting()
            return running.popleft().result()

        running: deque[Future[R]] = deque()
        with self.thread_pool() as pool:
            for value in values:
                running.append(pool.submit(function, value))
                if len(running) == MAX_CONCURRENT_BLOCKS:
                    yield first()
            while running:
                yield first()

    @contextmanager
    def thread_pool(self) -> Iterator[ThreadPoolExecutor]:
        """Provide threads for transfers. When the context ends, they stop waiting for an unreachable destination."""
        pool = ThreadPoolExecutor(MAX_CONCURRENT_BLOCKS)
        try:
            yield pool
        except BaseException:
            self.outages.cancelled.set()
            raise
        finally:
            pool.shutdown(cancel_futures=True)
            self.outages.cancelled.clear()

    def _open(self) -> tuple[str, Marker, formats.Format]:
        """Use the first marker. If the key does not fit an encrypted one, look for a copy that it authenticates."""
        refusal = None
        for file, found in marker.candidates(self.storage):
            if found.format == PLAIN and refusal:
                continue
            if (
                found.format == PLAIN and self.key
            ):  # Whoever controls the destination must not get the data unencrypted.
                raise Failure(f"{self.path} is not encrypted, so a recovery key does not apply to it")
            if found.format == PLAIN:
                return file, found, formats.Plain()
            if not self.key:
                raise Failure(f"{self.path} is encrypted: give its recovery key with --key-file")
            encrypted = formats.Encrypted(recovery_key.secret(self.key), found.id, found.cluster)
            if hmac.compare_digest(encrypted.key_check, found.key_check):
                return file, found, encrypted
            refusal = Failure(f"this recovery key does not open {self.path}: it belongs to another repository")
        raise refusal or Failure(
            f"{self.path} is not a directory that `nova0 backup --all PATH` has written: is its disk mounted?"
        )

    def _state(self, files: Mapping[str, int]) -> set[str]:
        """Return the files whose change shows that another machine may have deleted blocks."""
        return {one for one in files if one.endswith((self._format.manifest_suffix, DELETION_SUFFIX))}

    def _announce_deletion(self) -> None:
        """Make a backup that another machine is writing list the blocks again before it completes."""
        self._index_state = None
        with suppress(OSError):  # The destination may be full.
            earlier = [one for one in self._list(MANIFESTS) if one.endswith(DELETION_SUFFIX)]
            self._write(f"{MANIFESTS}/000000-{secrets.token_hex(8)}{DELETION_SUFFIX}", b"")
            for file in earlier:
                self._delete(file)

    def _list(self, folder: str) -> MutableMapping[str, int]:
        return self.outages.call(self.storage.sizes, folder)

    def _write(self, name: str, data: bytes) -> None:
        self.outages.call(self.storage.write, name, data)

    def _delete(self, name: str) -> None:
        self.outages.call(self.storage.delete, name)

    def _read(self, name: str, max_bytes: int) -> bytes | bytearray:
        """Raise Unreadable or ValueError if the file is damaged, and OSError for any other failure."""
        try:
            packed = self.outages.call(self.storage.read, name, 2 * max_bytes)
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
        if self.outages.call(marker.read_file, self.storage, self.marker_file) != self.marker:
            raise OSError(f"the repository in {self.path} has disappeared: mount its disk again")


def _named(files: Iterable[str], suffix: str) -> list[str]:
    """Return the names of the backups that have a file with this suffix, newest first."""
    return sorted((one.partition("/")[2].removesuffix(suffix) for one in files if one.endswith(suffix)), reverse=True)


def _parts(extents: Iterable[Extent], stored: Collection[int]) -> Iterator[_Part]:
    """Split the extents at the ends of blocks. Zeros matter only in the blocks that are `stored`."""
    for extent in extents:
        done, data = 0, memoryview(extent.data)
        while done < extent.length:
            block, start = divmod(extent.offset + done, BLOCK_BYTES)
            length = min(extent.length - done, BLOCK_BYTES - start)
            if data or block in stored:
                yield _Part(block, start, length, data[done : done + length])
            done += length
