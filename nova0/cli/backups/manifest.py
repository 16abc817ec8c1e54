"""Describes the contents of one backup. These classes are stored, so a new field needs a default."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects.backup import BitmapName, DiskFormat, DiskSize, Item, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import Count, Instant, PathPart, Uuid
from nova0.objects.redundancy import DataFile
from nova0.objects.state_files import OBJECTS, directory_of
from nova0.objects.volume import DeviceName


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

    def devices(self, server_id: str) -> list[str]:
        """Return the devices of a server whose disks or volumes are in the backup."""
        server = self.servers[server_id]
        return sorted(
            {*server.disks, *(one.device for one in server.saved.instance.volumes if one.volume_id in self.volumes)}
        )

    def items(self) -> list[Item]:
        """Return the servers and volumes in the backup."""
        return [
            *(Item(kind="server", id=id, name=one.saved.instance.name) for id, one in self.servers.items()),
            *(Item(kind="volume", id=id, name=one.saved.label.name) for id, one in self.volumes.items()),
        ]
