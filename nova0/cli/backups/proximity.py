"""Finds out whether a destination shares a disk or a machine with the controller."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from nova0.mesh.trust.identity import joined_as
from nova0.repository.destination import Destination

_REMOTE_FILE_SYSTEMS = ("nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "virtiofs", "fuse")


def warning(destination: Destination, state_path: Path) -> str:
    """Return a warning if one failure can destroy both the cloud's data and its backups, and otherwise ""."""
    if destination.kind == "s3":
        is_local = bool(name := urlsplit(destination.machine).hostname) and _is_this_machine(name or "")
    else:
        is_local = destination.machine in ("", joined_as(state_path / "mesh"))
    if is_local and destination.kind != "s3":
        kind, disks = _file_system(Path(destination.path))
        if kind.partition(".")[0] in _REMOTE_FILE_SYSTEMS:
            return ""
        if disks & _file_system(state_path)[1]:
            return f"the backups are on the same disk as {state_path}, so they do not survive the loss of that disk"
    return (
        "the backups are on the controller's machine, so they do not survive its theft or destruction"
        if is_local
        else ""
    )


def shares_disk(destination: Destination, state_path: Path) -> bool:
    """Return whether a directory, which need not exist yet, is on the disk of the state directory."""
    return "same disk" in warning(destination, state_path)


def _is_this_machine(name: str) -> bool:
    with suppress(OSError):
        family, kind, _, _, address = socket.getaddrinfo(name, 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)  # Only a local address can be bound.
            return True
    return False


def _file_system(path: Path) -> tuple[str, set[str]]:
    """Return the type of a path's file system, and the names of the disks or the ZFS pool below it."""
    mounts = [line.split() for line in Path("/proc/self/mounts").read_text(errors="replace").splitlines()]
    above = [one for one in mounts if path.resolve().is_relative_to(one[1].replace("\\040", " "))]
    source, _, kind = max(reversed(above), key=lambda one: len(one[1]), default=["", "", ""])[:3]
    device = next(one for one in (path, *path.parents) if one.exists()).stat().st_dev
    if kind == "zfs":
        return kind, {source.partition("/")[0]}
    if kind == "btrfs":  # Each subvolume has a device number of its own.
        with suppress(OSError):
            device = os.stat(source).st_rdev
    return kind, _disks(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve())


def _disks(device: Path) -> set[str]:
    """Follow partitions, LVM, LUKS and RAID down to the disks."""
    if (device / "partition").exists():
        return _disks(device.parent)
    return {disk for one in device.glob("slaves/*") for disk in _disks(one.resolve())} or {device.name}
