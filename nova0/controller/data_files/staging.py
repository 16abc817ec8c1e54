"""Names the places where a restore offers disks to the controller.

Each is a socket that serves the disk over NBD, beside a file with its sizes. For a host of an earlier release, the
restore replaces the socket with a disk image.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0.objects.backup import RESTORED_DISKS


def directory(state_dir: Path) -> Path:
    """Return the directory of all offered disks."""
    return state_dir / RESTORED_DISKS


def lock_path(state_dir: Path) -> Path:
    """Return the file that a process locks while it uses the directory."""
    return state_dir / "run" / "restore.held"


def path(state_dir: Path, id: str, device: str) -> Path:
    """Return the socket or the file of one disk of a server or a volume."""
    return directory(state_dir) / f"{id}-{device}"


def sizes_path(disk: Path) -> Path:
    """Return the file that has the disk's size and the bytes of its stored blocks, separated by a space."""
    return disk.with_suffix(".sizes")


def request_path(disk: Path) -> Path:
    """Return the file that the controller creates to ask for a disk image instead of the socket."""
    return disk.with_suffix(".wanted")


def connect(disk: Path, timeout_s: float | None = None) -> socket.socket:
    """Connect to a disk's socket. Raise OSError if no restore serves it."""
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(timeout_s)
    try:
        with short_name(disk) as name:
            connection.connect(name)
    except OSError:
        connection.close()
        raise
    return connection


@contextmanager
def short_name(place: Path) -> Iterator[str]:
    """Yield a name for a socket that fits the limit of 107 bytes, however long its directory's path is."""
    parent = os.open(place.parent, os.O_PATH)
    try:
        yield f"/proc/self/fd/{parent}/{place.name}"
    finally:
        os.close(parent)
