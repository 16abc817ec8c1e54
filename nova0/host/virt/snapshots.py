"""Defines how a driver keeps the snapshots of a server's local disks."""

from __future__ import annotations

import os
import shutil
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

from nova0.host.disk import ownership
from nova0.objects.instance import Instance
from nova0.system import atomic_file, free_space
from nova0.system.threads import offload


class DiskSnapshots(ABC):
    """The snapshots of one server. Each has the data of one disk, and a name in the form of a disk ID.

    A snapshot outlives its disk, and is deleted with the guest. The caller holds the server's lock. All methods can be
    repeated, and raise DriverError, NoSpace or OSError.
    """

    def __init__(self, instance: Instance, directories: list[Path]) -> None:
        """Bind the object to a server. `directories` has the local directory first, and that of the root disk last."""
        self.instance, self.directories = instance, directories

    @abstractmethod
    def names(self) -> set[str]:
        """Return the names of the complete snapshots. The guest need not be defined."""

    @abstractmethod
    def create(self, disks: dict[str, Path]) -> None:
        """Take a snapshot of each disk at one instant, under its key. The guest may be running."""

    @abstractmethod
    def restore(self, name: str, disk: Path, size_gb: int) -> None:
        """Return a disk of a stopped guest to a snapshot, and grow it to `size_gb`. All snapshots remain."""

    def restore_needs(self, name: str, disk: Path, size_gb: int) -> list[free_space.Need]:
        """Return the space that `restore` takes. The caller needs no lock."""
        return []

    def copy_bytes(self, name: str) -> int:
        """Estimate the bytes that `export` writes, or return 0 if unknown. The caller needs no lock."""
        return 0

    @abstractmethod
    def delete(self, name: str) -> None:
        """Delete a snapshot if it exists."""

    @abstractmethod
    def export(self, name: str, target: Path, check: Callable[[], None]) -> None:
        """Write a snapshot into an empty file, in the driver's export format."""

    @abstractmethod
    def receive(self, name: str, copy: Path, directory: Path) -> None:
        """Turn a checked export into a snapshot of a disk in `directory`. The guest need not be defined."""

    def preserve(self, disk: Path) -> None:  # noqa: B027
        """Keep the snapshots that are stored inside a disk, which the caller is about to unlink."""


class CopiedSnapshots(DiskSnapshots):
    """A base for drivers that keep a received snapshot as the file in which it has arrived."""

    def file(self, name: str) -> Path:
        return self.directories[0] / f"{name}.snapshot"

    def names(self) -> set[str]:
        return {path.stem for path in self.directories[0].glob("*.snapshot")}

    def restore_needs(self, name: str, disk: Path, size_gb: int) -> list[free_space.Need]:
        return [(disk, self.copy_bytes(name))]

    def copy_bytes(self, name: str) -> int:
        return self.file(name).stat().st_size

    def delete(self, name: str) -> None:
        offload(self.file(name).unlink, missing_ok=True)

    def export(self, name: str, target: Path, check: Callable[[], None]) -> None:
        with ownership.opened(self.file(name), 0) as source:
            free_space.require("a copy of the snapshot", (target, os.fstat(source).st_size))
            offload(shutil.copyfile, f"/proc/self/fd/{source}", target)

    def receive(self, name: str, copy: Path, directory: Path) -> None:
        offload(atomic_file.move, copy, self.file(name))
