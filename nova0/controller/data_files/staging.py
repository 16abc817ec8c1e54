"""Names the files in which `nova0 restore` assembles disks for the controller."""

from __future__ import annotations

from pathlib import Path


def directory(state_dir: Path) -> Path:
    """Return the directory of all staged disks."""
    return state_dir / "run" / "restore-disks"


def lock_path(state_dir: Path) -> Path:
    """Return the file that a process locks while it uses the directory."""
    return state_dir / "run" / "restore.held"


def path(state_dir: Path, id: str, device: str) -> Path:
    """Return the file of one disk of a server or a volume."""
    return directory(state_dir) / f"{id}-{device}"
