"""Stores backups in a directory, as manifests that refer to compressed blocks named by their SHA-256."""

from __future__ import annotations

import gzip
import hashlib
import secrets
import time
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.cli.failure import Failure
from nova0.objects.backup import BitmapName, DiskFormat, DiskSize, Extent, Item, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import Count, Instant, PathPart, Uuid
from nova0.objects.redundancy import DataFile
from nova0.objects.state_files import OBJECTS, directory_of
from nova0.objects.volume import DeviceName
from nova0.system import atomic_file

FORMAT = 1
MARKER = "repository.json"
SUFFIX = ".json.gz"
BLOCK_BYTES = 4 << 20
MAX_MANIFEST_BYTES = 1 << 30
_ZEROS = bytes(BLOCK_BYTES)


class Marker(msgspec.Struct):
    format: int
    id: Annotated[str, Meta(pattern=r"\A[0-9a-f]{8}\Z")]
    cluster: str


class Blob(msgspec.Struct):
    """The contents of a disk or a file. A block that is not listed consists of zeros."""

    size: DiskSize
    blocks: dict[Count, Annotated[str, Meta(pattern=r"\A[0-9a-f]{64}\Z")]]


class ServerBackup(msgspec.Struct, kw_only=True):
    saved: SavedServer
    disks: dict[DeviceName, Blob]
    disk_format: DiskFormat
    firmware: FirmwareState
    bitmap: BitmapName


class VolumeBackup(msgspec.Struct, kw_only=True):
    saved: SavedVolume
    disk: Blob
    bitmap: BitmapName


class Manifest(msgspec.Struct, kw_only=True):
    """One backup. `controller` is the tar file of `nova0 backup --no-images`. `failed` has a reason for each ID."""

    made_at: Instant
    controller: Blob
    images: dict[PathPart, Blob] = {}
    servers: dict[Uuid, ServerBackup] = {}
    volumes: dict[Uuid, VolumeBackup] = {}
    failed: dict[Uuid, str] = {}
    objects: dict[Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{32}\Z")], Blob] = {}  # These are S3's data files.
    files: dict[DataFile, Blob] = {}  # These are the data files of all later services.

    def data_files(self) -> dict[str, Blob]:
        """Return `objects` and `files` by their names in the state directory."""
        return {f"{OBJECTS.path}/{id[:2]}/{id}": blob for id, blob in self.objects.items()} | self.files

    def add_file(self, name: str, blob: Blob) -> None:
        """Record a data file in the section where earlier releases look for it."""
        if directory_of(name) is OBJECTS:
            self.objects[Path(name).name] = blob
        else:
            self.files[name] = blob

    def blobs(self) -> Iterator[tuple[str, Blob]]:
        """Yield everything that has blocks, each with a description."""
        yield "the controller", self.controller
        yield from ((f"image {id}", blob) for id, blob in self.images.items())
        yield from ((f"the data file {name}", blob) for name, blob in self.data_files().items())
        for server in self.servers.values():
            yield from ((f"server {server.saved.instance.name} {name}", blob) for name, blob in server.disks.items())
        yield from ((f"volume {one.saved.label.name or id}", one.disk) for id, one in self.volumes.items())

    def items(self) -> list[Item]:
        """Return the servers and volumes in the backup."""
        return [
            *(Item(kind="server", id=id, name=one.saved.instance.name) for id, one in self.servers.items()),
            *(Item(kind="volume", id=id, name=one.saved.label.name) for id, one in self.volumes.items()),
        ]


class Damaged(Failure):
    """A block or a manifest is missing or corrupt."""


class Repository:
    """An existing backup directory. Methods raise Failure or OSError."""

    def __init__(self, path: Path) -> None:
        self.path, self.written_bytes = path, 0
        try:
            self.marker = msgspec.json.decode((path / MARKER).read_bytes(), type=Marker)
        except (FileNotFoundError, NotADirectoryError):
            raise Failure(f"{path} is not a directory that `nova0 backup --all` has written") from None
        except msgspec.DecodeError as error:
            raise Failure(f"{path / MARKER} is damaged: {error}") from None
        if self.marker.format != FORMAT:
            raise Failure(f"{path} was written by a newer release of nova0: upgrade this machine")

    @classmethod
    def create(cls, path: Path, cluster: str) -> Repository:
        """Open the repository of this cluster, and create it if the directory is empty or missing."""
        if not path.parent.is_dir() or (path.exists() and not path.is_dir()):
            raise Failure(f"{path} cannot be used: name a directory whose parent exists")
        path.mkdir(mode=0o700, exist_ok=True)
        if not (path / MARKER).exists():
            if any(one.name != "lost+found" and not one.name.startswith(".") for one in path.iterdir()):
                raise Failure(f"{path} contains other files: name an empty or a new directory")
            atomic_file.create(path / MARKER, msgspec.json.encode(Marker(FORMAT, secrets.token_hex(4), cluster)))
        repository = cls(path)
        repository.require_cluster(cluster)
        return repository

    def require_cluster(self, cluster: str) -> None:
        """Raise Failure if the backups are those of another cloud."""
        if cluster != self.marker.cluster:
            raise Failure(f"{self.path} has the backups of another cloud. `nova0 export --from` reads disks from it")

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other commands that write to the repository."""
        with atomic_file.locked(self.path / "lock") as held:
            if not held:
                raise Failure(f"another backup or prune is writing to {self.path}: wait until it has ended")
            yield

    def new_bitmap(self) -> str:
        """Return an unused name for a dirty bitmap."""
        return f"nova0-{self.marker.id}-{secrets.token_hex(8)}"

    def names(self) -> list[str]:
        """Return the names of all backups, newest first. They start with a number, because clocks can be wrong."""
        files = (self.path / "backups").glob(f"{'[0-9]' * 6}-*{SUFFIX}")
        return sorted((file.name.removesuffix(SUFFIX) for file in files), reverse=True)

    def up_to(self, name: str | None) -> list[str]:
        """Return the named backup and all older ones, newest first. None stands for the newest."""
        names = self.names()
        if not names or (name is not None and name not in names):
            raise Failure(f"{self.path} has no backup{f' {name}' if name else ''}: see `nova0 backup --list`")
        return names[names.index(name) :] if name else names

    def manifest_path(self, name: str) -> Path:
        return self.path / "backups" / f"{name}{SUFFIX}"

    def manifest(self, name: str) -> Manifest:
        """Read a backup's manifest. Raise Damaged."""
        try:
            with gzip.open(self.manifest_path(name)) as file:
                text = bytearray()
                while part := file.read(BLOCK_BYTES):
                    text += part
                    if len(text) > MAX_MANIFEST_BYTES:
                        raise EOFError(f"it is larger than {MAX_MANIFEST_BYTES >> 20} MiB")
            return msgspec.json.decode(text, type=Manifest)
        except (gzip.BadGzipFile, EOFError, zlib.error, msgspec.DecodeError, RecursionError) as error:
            raise Damaged(
                f"{self.manifest_path(name)} is damaged ({error}): remove it, or use another backup"
            ) from None

    def add(self, manifest: Manifest) -> str:
        """Complete a backup by writing its manifest, and return its name."""
        number = max((int(name[:6]) for name in self.names()), default=0) + 1
        name = f"{number:06d}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(manifest.made_at))}"
        if (self.path / "blocks").exists():
            atomic_file.sync_folder(self.path / "blocks")
        atomic_file.write(self.manifest_path(name), gzip.compress(msgspec.json.encode(manifest), 1))
        atomic_file.sync_folder(self.path)
        return name

    def block_path(self, digest: str) -> Path:
        return self.path / "blocks" / digest[:2] / digest

    def has_all(self, blobs: Iterable[Blob]) -> bool:
        """Return whether the files of all blocks exist, without reading them."""
        return all(self.block_path(digest).exists() for blob in blobs for digest in blob.blocks.values())

    def read_block(self, digest: str) -> bytes:
        """Return a verified block. Raise Damaged."""
        try:
            with self.block_path(digest).open("rb") as file:
                data = zlib.decompressobj().decompress(file.read(2 * BLOCK_BYTES), BLOCK_BYTES)
        except (FileNotFoundError, zlib.error):
            data = b""
        if len(data) != BLOCK_BYTES or hashlib.sha256(data).hexdigest() != digest:
            raise Damaged(f"{self.block_path(digest)} is missing or damaged: run `nova0 backup --verify {self.path}`")
        return data

    def write(self, size: int, extents: Iterable[Extent], base: Blob | None = None) -> Blob:
        """Store `base` with the extents, which must be in ascending order, written over it."""
        blob = Blob(size, dict(base.blocks) if base else {})
        current, buffer = -1, bytearray()
        for extent in extents:
            offset, end = extent.offset, extent.offset + extent.length
            while offset < end:
                number, start = divmod(offset, BLOCK_BYTES)
                length = min(end - offset, BLOCK_BYTES - start)
                if length == BLOCK_BYTES and not extent.data:
                    blob.blocks.pop(number, None)
                else:
                    if number != current:
                        self._put(blob, current, buffer)
                        current = number
                        buffer = bytearray(self.read_block(blob.blocks[number]) if number in blob.blocks else _ZEROS)
                    done = offset - extent.offset
                    buffer[start : start + length] = extent.data[done : done + length] or bytes(length)
                offset += length
        self._put(blob, current, buffer)
        return blob

    def write_file(self, path: Path) -> Blob:
        """Store the contents of a file."""
        with path.open("rb") as file:
            size, parts = path.stat().st_size, iter(lambda: file.read(BLOCK_BYTES), b"")
            return self.write(size, (Extent(n * BLOCK_BYTES, len(part), part) for n, part in enumerate(parts)))

    def extents(self, blob: Blob) -> Iterator[Extent]:
        """Yield the verified data of a blob. Raise Damaged."""
        for number, digest in sorted(blob.blocks.items()):
            data = self.read_block(digest)[: max(0, blob.size - number * BLOCK_BYTES)]
            yield Extent(number * BLOCK_BYTES, len(data), data)

    def _put(self, blob: Blob, number: int, data: bytearray) -> None:
        if not data or data == _ZEROS:
            blob.blocks.pop(number, None)
            return
        digest = blob.blocks[number] = hashlib.sha256(data).hexdigest()
        if not self.block_path(digest).exists():
            packed = zlib.compress(data, 1)
            atomic_file.write(self.block_path(digest), packed)
            self.written_bytes += len(packed)
