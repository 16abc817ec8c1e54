"""Describes the contents of one backup. These classes are stored, so a new field needs a default."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated
from uuid import UUID

import msgspec
from msgspec import Meta

from nova0.objects.backup import BLOCK_BYTES, BitmapName, DiskFormat, DiskSize, Item, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import Count, Instant, Line, Name, PathPart, Uuid
from nova0.objects.redundancy import DataFile
from nova0.objects.share import Share
from nova0.objects.state_files import OBJECTS, directory_of
from nova0.objects.volume import DeviceName


class Blob(msgspec.Struct):
    """The contents of a disk or a file. A block that is not listed consists of zeros."""

    size: DiskSize
    blocks: dict[Count, Annotated[str, Meta(pattern=r"\A[0-9a-f]{64}\Z")]]

    def data_bytes(self) -> int:
        """Return the most that the blob occupies as a sparse file."""
        return min(self.size, len(self.blocks) * BLOCK_BYTES)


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


class ShareBackup(msgspec.Struct, kw_only=True):
    """The files of a shared directory. `index` lists them, each with its position in `data`."""

    share: Share
    project_id: Name
    mount_point: Line  # The directory was on the file system that is mounted here.
    index: Blob
    data: Blob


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
    shares: dict[Uuid, ShareBackup] = {}
    config_files: dict[Line, Blob] = {}  # The keys are paths on the controller.
    ssh_keys: dict[Line, Blob] = {}  # `nova0 up` has created these private keys. The keys are paths, too.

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
        for one in self.shares.values():
            yield from ((f"share {one.share.name}", blob) for blob in (one.index, one.data))
        yield from ((f"the file {path}", blob) for path, blob in (self.config_files | self.ssh_keys).items())

    def block_ids(self) -> set[str]:
        return {id for _, blob in self.blobs() for id in blob.blocks.values()}

    def saved_ids(self) -> frozenset[str]:
        """Return the IDs of the backup's contents, in the form that `failed` has."""
        objects = (str(UUID(id)) for id in self.objects)
        return frozenset({*self.servers, *self.volumes, *self.shares, *self.images, *objects})

    def devices(self, server_id: str) -> list[str]:
        """Return the devices of a server whose disks or volumes are in the backup."""
        return sorted({*self.servers[server_id].disks, *self.volumes_of(server_id)})

    def volumes_of(self, server_id: str) -> dict[str, str]:
        """Return the IDs of a server's saved volumes by device."""
        attached = self.servers[server_id].saved.instance.volumes
        return {one.device: one.volume_id for one in attached if one.volume_id in self.volumes}

    def items(self) -> list[Item]:
        """Return the servers and volumes in the backup."""
        return [
            *(Item(kind="server", id=id, name=one.saved.instance.name) for id, one in self.servers.items()),
            *(Item(kind="volume", id=id, name=one.saved.label.name) for id, one in self.volumes.items()),
        ]
