"""Values for backups of disks. The Saved* classes are stored in backups, so a new field needs a default."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.objects.fields import Free, Name, Size, Uuid, Word
from nova0.objects.instance import Instance
from nova0.objects.recovery import Kind
from nova0.objects.server_spec import ServerSpec
from nova0.objects.volume import DeviceName, Volume, VolumeLabel

ROOT_DEVICE = "vda"  # A volume's capture uses this name, too.
MAX_CHUNK_BYTES = 2 << 20
MAX_EXTENTS = 4096
MAX_DISK_BYTES = 1 << 46

DiskFormat = Literal["raw", "qcow2"]
DiskSize = Annotated[int, Meta(ge=0, le=MAX_DISK_BYTES)]
BitmapName = Annotated[str, Meta(pattern=r"\A(?:nova0-[0-9a-f]{8}-[0-9a-f]{16})?\Z")]  # nova0-REPOSITORY-RANDOM


class Bitmaps(msgspec.Struct, frozen=True, kw_only=True):
    """Names the dirty bitmap that selects the blocks to copy (`since`), and the one that starts now (`new`)."""

    since: BitmapName = ""
    new: BitmapName = ""

    def supersedes(self, name: str) -> bool:
        """Return whether an existing bitmap belongs to the same repository and is no longer needed."""
        return bool(self.new) and name != self.since and name.rpartition("-")[0] == self.new.rpartition("-")[0]


class CapturedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A point-in-time copy of a disk. An `incremental` one has only the blocks that changed."""

    size: DiskSize
    disk_format: DiskFormat
    incremental: bool


class CaptureStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Reports how many bytes a host has copied. `disks` is None until the copy is complete."""

    copied: Size
    disks: Annotated[dict[DeviceName, CapturedDisk], Meta(max_length=26)] | None = None


class Extent(msgspec.Struct, frozen=True, array_like=True):
    """A range of a disk. Empty `data` stands for zeros."""

    offset: DiskSize
    length: DiskSize
    data: bytes


class Chunk(msgspec.Struct, frozen=True, kw_only=True):
    """Holds consecutive extents of a captured disk, and the offset at which to continue."""

    extents: Annotated[list[Extent], Meta(max_length=MAX_EXTENTS)]
    end: DiskSize


class Item(msgspec.Struct, frozen=True, kw_only=True):
    """A server or a volume whose data a backup should contain."""

    kind: Kind
    id: Uuid
    name: Free


class SavedServer(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a server well enough to create it again. A host knows only the first three fields."""

    instance: Instance
    host: Name
    runs: bool
    spec: ServerSpec | None = None
    tags: list[Free] = []
    port_groups: dict[Uuid, list[Uuid]] = {}  # The security groups of each port.
    delete_on_termination: list[Uuid] = []  # These are volume IDs.


class SavedVolume(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a volume well enough to create it again. A host knows only the first three fields."""

    volume: Volume
    label: VolumeLabel
    host: Name
    description: Free | None = None
    properties: dict[Free, Free] = {}
    image_properties: dict[Free, Free] = {}
    read_only: bool | None = None
    wrapped_key: Free | None = None  # It is encrypted with the cloud's key-encryption key.


class OperationStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Reports the step of a running operation, or how it ended."""

    step: Word
    finished: bool
    error: Free = ""
