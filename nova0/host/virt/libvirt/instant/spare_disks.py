"""Keeps the empty disks of spares, so that a spare can be cloned again after its host was restarted.

The name of each copy includes the digest of the disk that replaced it. A disk that a guest has written to has another
digest, and is therefore never emptied. All methods block, and raise OSError.
"""

from __future__ import annotations

from pathlib import Path

from nova0.host.disk.ownership import Owner, ours
from nova0.host.virt.clones import templates_directory
from nova0.host.virt.libvirt.instant import root_disk

DIRECTORY = "spares"


class SpareDisks:
    def __init__(self, state_dir: Path) -> None:
        self._directory = templates_directory(state_dir) / DIRECTORY

    def keep(self, uuid: str, disk: Path, replacement: Path) -> None:
        """Keep a durable copy of a spare's unwritten disk, before a template's disk replaces it."""
        root_disk.copy(disk, self._directory / f"{uuid}.{root_disk.digest(replacement)}", ours())

    def find(self, uuid: str) -> Path | None:
        return next(self._directory.glob(f"{uuid}.*"), None)

    def servers(self) -> list[str]:
        return [path.stem for path in self._directory.glob("[!.]*")]

    def restore(self, uuid: str, disk: Path, owner: Owner) -> None:
        """Empty the disk of a stopped spare, unless it differs from the template's disk."""
        if (kept := self.find(uuid)) and kept.suffix == f".{root_disk.digest(disk)}":
            root_disk.copy(kept, disk, owner)

    def drop(self, uuid: str) -> None:
        for path in self._directory.glob(f"{uuid}.*"):
            path.unlink(missing_ok=True)
