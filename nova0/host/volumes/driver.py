"""The contract of a volume driver, which keeps the volumes of one pool: tests/unit/volumes/driver_contract.py."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import ClassVar

from nova0.drivers.findings import Finding, Look
from nova0.host.disk import overlay
from nova0.host.disk.copies import QemuImg
from nova0.host.disk.ownership import Owner
from nova0.host.volumes.credentials import Credentials
from nova0.host.volumes.direct import DirectDisks
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import ImageUnusable, NotSupported
from nova0.objects.host import Trouble
from nova0.objects.image import ImageRef
from nova0.objects.volume import CopyFormat, Export, IscsiTarget, Pool, Source, Targets, Volume
from nova0.system.free_space import Need

GIB = 1024**3
CAPTURE_SNAPSHOT = "00000000-0000-4000-8000-000000000000"
Check = Callable[[], None]  # called at least every second of long work: what it raises ends that


@dataclass(frozen=True, kw_only=True)
class Machine:
    """What a driver knows of its host. `address`: where other hosts reach it. `owner`: the user that guests run as."""

    host: str
    address: str
    state_dir: Path
    owner: Owner
    credentials: Credentials
    local_servers: list[Callable[[Export], Path | None]] = field(default_factory=list)  # Drivers add themselves.
    reserved_ports: list[Callable[[], set[int]]] = field(default_factory=list)  # Each pool lists its TCP ports.
    direct_disks: DirectDisks = field(default_factory=DirectDisks)

    def local_socket(self, export: Export) -> Path | None:
        """Ask this host's pools to serve an export on a UNIX socket when they can, and return that socket's path."""
        return next(filter(None, (serve(export) for serve in self.local_servers)), None)


@dataclass(frozen=True)
class Image:
    """`fetch` gives its verified file on this host, and raises ImageUnusable or NoSpace."""

    ref: ImageRef
    fetch: Callable[[], Path]
    is_restored: ClassVar[bool] = False  # It is a disk of a backup, which can be far larger than the memory.

    def open(self, qemu_img: QemuImg, max_bytes: int) -> tuple[str, int]:
        """Fetch and inspect the image, and return its name for qemu-img and its virtual size in bytes."""
        disk_format = {"raw": "raw", "iso": "raw", "qcow2": "qcow2"}.get(self.ref.disk_format)
        if disk_format is None:
            raise ImageUnusable(f"image {self.ref.name} is {self.ref.disk_format}: upload it as raw or qcow2")
        path = self.fetch()
        if (size := overlay.stands_alone(path, self.ref.disk_format)) > max_bytes:
            raise ImageUnusable(
                f"image {self.ref.name} needs {-(-size // GIB)} GiB: create a volume of at least that size"
            )
        node = qemu_img.node(path, disk_format) | ({"backing": None} if disk_format == "qcow2" else {})
        return f"json:{json.dumps(node)}", size


class VolumeDriver(ABC):
    """Generations are not its matter: it is asked only what the store still wants, and but for `create` and `delete`
    only about volumes that it has made. Of one volume it is asked one thing at a time; only `set_exports` may come
    while a snapshot or a copy is made or removed, and must not wait for a copy.

    Every method may be called again, also after a crash in it, and comes to the same end; what it has done when it
    returns outlives a power cut. All raise VolumeError, NoSpace or OSError; the caller adds the host's name."""

    name: ClassVar[str]  # that of its entry point
    extends_online: ClassVar[bool] = False
    monitors_pool: ClassVar[bool] = False  # `pool` returns at once, and each change in it is reported immediately.
    shared: ClassVar[bool] = False  # its volumes are on no host: others may take them over, and none goes with this one
    has_luns: ClassVar[bool] = False  # Its volumes exist before nova0 manages them, so `create` is never called.
    knows_exports: ClassVar[bool] = True  # If this is false, `exports` does not show who uses a volume.

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        """Touches nothing. `argument` is the end of its entry in `volume_backends`: raises ValueError for a bad one."""
        self.backend, self.argument, self.machine = backend, argument, machine
        self.entry = f"{backend}:{self.name}:{argument}"

    @classmethod
    def findings(cls, argument: str, look: Look) -> list[Finding]:
        """What it needs of a machine, for `nova0 doctor`."""
        return []

    @classmethod
    @abstractmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        """Delete these volumes with no agent running: the machine leaves its cluster."""

    @abstractmethod
    def open(self, volume_ids: list[str]) -> None:
        """Take up these volumes, which an earlier run made, and serve their exports. It is called until it succeeds."""

    def upkeep(self) -> list[Trouble]:
        """Several times a second: mend what has died. Returns what it could not."""
        return []

    def tidy(self, volume_id: str) -> None:
        """Remove what work that was cut short has left of it. Asked after a start, and every few minutes."""
        return

    def admit(self, volume: Volume) -> None:
        """Its generation, before any work on it. A shared pool keeps that too, and raises Stale where another host has
        brought a later one."""
        return

    def size_of(self, volume_id: str) -> int | None:
        """Bytes of a volume that is whole in a shared pool, whichever host made it."""
        return None

    def lun_size(self, lun: str) -> int:
        """Log in to the LUN TARGET/NUMBER, and return its size in bytes. Only a driver with `has_luns` is asked."""
        raise NotSupported(f"the pool {self.backend} has no LUNs")

    def lun_target(self, lun: str) -> IscsiTarget:
        """Return the login with which the host of a guest reaches a LUN."""
        raise NotSupported(f"the pool {self.backend} has no LUNs")

    def close(self) -> None:
        """The process ends; exports are served on."""
        return

    @abstractmethod
    def pool(self) -> Pool: ...

    @abstractmethod
    def create(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        """Whole or not at all. Raises VolumeNotFound for a snapshot that is not there, ImageUnusable."""

    @abstractmethod
    def delete(self, volume_id: str) -> None:
        """With its exports, its snapshots and what a `create` left of it."""

    @abstractmethod
    def extend(self, volume: Volume) -> None:
        """Never to less than it has."""

    @abstractmethod
    def snapshot(self, volume_id: str, snapshot_id: str) -> None: ...

    @abstractmethod
    def delete_snapshot(self, volume_id: str, snapshot_id: str) -> None: ...

    def snapshots(self, volume_id: str) -> set[str]:
        """Return the IDs of a volume's snapshots, which `nova0 store accept` compares with the database."""
        raise NotSupported(f"the driver of the pool {self.backend} cannot list snapshots")

    @abstractmethod
    def revert(self, volume: Volume, snapshot_id: str, check: Check) -> None:
        """It has no exports. Raises VolumeNotFound for a snapshot that is not there."""

    def directory(self) -> Path | None:
        """Return the directory whose file system stores the volumes, if there is one."""
        return None

    def revert_needs(self, volume_id: str, snapshot_id: str) -> list[Need]:
        """Return the space that `revert` takes on file systems. This may be called during other work."""
        return []

    def copy_bytes(self, volume_id: str, snapshot_id: str | None) -> int:
        """Estimate the bytes that `copy_out` writes, or return 0 if unknown. This may be called during other work."""
        return 0

    def stored_bytes(self, volume_id: str) -> int:
        """Return the bytes of a volume together with its snapshots, or 0 if unknown."""
        return 0

    @abstractmethod
    def reimage(self, volume: Volume, image: Image, check: Check) -> None:
        """It has no exports. Its snapshots stay. Raises ImageUnusable."""

    def update(self, volume: Volume, image: Image, check: Check) -> None:
        """As `reimage` with a qcow2 file of its size, but it may be left half written: so a driver can write only what
        differs, and the rest stays shared with its snapshots."""
        self.reimage(volume, image, check)

    @abstractmethod
    def copy_out(
        self, volume_id: str, disk_format: CopyFormat, target: Path, check: Check, snapshot_id: str | None = None
    ) -> None:
        """Write its bytes of this moment, or that snapshot's (VolumeNotFound), into `target`, an empty file of the
        machine's `owner`. The copy is as large as the volume was then."""

    def capture(
        self, volume_id: str, target: Path, bitmaps: Bitmaps, started: Callable[[], None], check: Check
    ) -> bool:
        """Copy the volume into `target` as qcow2, and call `started` once later writes no longer affect the copy.

        Return True if only the blocks in the bitmap `bitmaps.since` were copied. By default, the whole volume is.
        """
        self.delete_snapshot(volume_id, CAPTURE_SNAPSHOT)
        try:
            self.snapshot(volume_id, CAPTURE_SNAPSHOT)
            started()
            self.copy_out(volume_id, "qcow2", target, check, CAPTURE_SNAPSHOT)
        finally:
            self.delete_snapshot(volume_id, CAPTURE_SNAPSHOT)
        return False

    @abstractmethod
    def exports(self, volume_id: str) -> tuple[Export, ...]: ...

    @abstractmethod
    def set_exports(self, volume_id: str, exports: tuple[Export, ...]) -> Targets | None:
        """See VolumeAPI.set_exports."""
