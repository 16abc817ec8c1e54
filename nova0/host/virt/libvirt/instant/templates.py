"""Stores a host's templates. They are a cache: any of them can be deleted at any time, also while its clones run.

Only the agent's user can enter the directory. Not all files are synced, so they are kept under the host's boot ID and
never used after a reboot. All methods block, and raise OSError.
"""

from __future__ import annotations

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path

from nova0.host.virt.clones import templates_directory
from nova0.host.virt.libvirt.instant import root_disk, spare_disks
from nova0.system import atomic_file, clock

MEMORY, DISK, STATE = "memory", "disk.qcow2", "state"  # STATE is written last, and marks a complete template.


class Templates:
    def __init__(self, state_dir: Path) -> None:
        self._root = templates_directory(state_dir)
        self._current = self._root / f"boot-{clock.boot_id()}"

    def use(self, key: str) -> Path | None:
        """Return the directory of a complete template and record its use, or return None."""
        try:
            os.utime(self._current / key / STATE)
        except FileNotFoundError:
            return None
        return self._current / key

    def add(self, key: str, memory: Path, disk: Path, state: bytes) -> None:
        """Store a template. Its memory file is moved, and keeps its owner."""
        self._create()
        directory = self._current / key
        root_disk.copy(disk, directory / DISK)
        atomic_file.move(memory, directory / MEMORY)
        atomic_file.write(directory / STATE, state, sync=False)

    def discard(self, key: str) -> None:
        shutil.rmtree(self._current / key, ignore_errors=True)

    def keep_empty_disk(self, uuid: str, disk: Path) -> None:
        """Keep a copy of a server's unwritten disk. The next agent process needs it if this one is killed."""
        self._create()
        root_disk.copy(disk, self.empty_disk(uuid))

    def empty_disk(self, uuid: str) -> Path:
        return self._current / f"{uuid}.empty"

    def interrupted(self) -> list[str]:
        """Return the servers whose unwritten disk is still kept."""
        return [path.stem for path in self._current.glob("*.empty")]

    def clean(self, max_count: int, max_idle_s: float) -> None:
        """Delete all but the most recently used templates, and the whole directory if it is then empty."""
        for other in self._root.glob("*"):
            if other.name not in (self._current.name, spare_disks.DIRECTORY):
                shutil.rmtree(other, ignore_errors=True)
        used_at = {path.name: _used_at(path) for path in self._current.glob("*") if path.is_dir()}
        for number, key in enumerate(sorted(used_at, key=used_at.__getitem__, reverse=True)):
            if number >= max_count or time.time() - used_at[key] > max_idle_s:
                self.discard(key)
        for directory in (self._current, self._root / spare_disks.DIRECTORY, self._root):
            with suppress(OSError):  # It is not empty.
                directory.rmdir()

    def disk_usage_mb(self) -> int:
        blocks = 0
        for path in self._root.glob("*/*/*"):
            with suppress(FileNotFoundError):
                blocks += path.stat().st_blocks
        return -(-blocks * 512 >> 20)

    def _create(self) -> None:
        self._root.mkdir(mode=0o700, exist_ok=True)
        self._current.mkdir(mode=0o700, exist_ok=True)


def _used_at(directory: Path) -> float:
    """Return the time of a template's last use, or 0 if it is incomplete."""
    try:
        return (directory / STATE).stat().st_mtime
    except FileNotFoundError:
        return 0.0
