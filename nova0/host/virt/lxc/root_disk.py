"""Mounts a container's ext4 file, always through the loop device that it already has.

A second device would mount the file system twice, and destroy it. This module is also a program, so it imports only the
standard library.
"""

from __future__ import annotations

import fcntl
import os
import struct
import sys
import time
from contextlib import ExitStack, suppress

from nova0.host.virt.lxc import disk_server, loop_devices
from nova0.host.virt.lxc.namespaces import run

RELEASE_TIMEOUT_S, POLL_INTERVAL_S = 10.0, 0.02
_SERVED = "nova0-disk-"  # The name of a served device and of its guard begins with this.
_STATE, _ERROR_COUNT, _HAS_ERRORS = 0x43A, 0x594, 0x2  # These are two offsets in the ext4 superblock, and a flag.


def main(disk: str, mode: str, target: str) -> None:
    """Mount a disk that has its own copy of all files. The mode is `write` for the container, or else `read`."""
    try:
        mount(disk, target, for_container=mode == "write")
    except OSError as error:
        sys.exit(str(error))


def mount(disk: str, target: str, *, for_container: bool) -> None:
    """Mount the disk for writing. A container's mount repairs it first, and gets a disk server. Raise OSError."""
    options = "nodev,discard,noinit_itable" + ("" if for_container else ",nosuid")
    with open(disk, "rb") as file, ExitStack() as stack:
        fcntl.flock(file, fcntl.LOCK_EX)
        device = _current_device(file.fileno(), RELEASE_TIMEOUT_S if for_container else 0)
        if device is None and for_container:
            if has_errors(disk):
                with suppress(OSError):  # The errors then remain a health issue.
                    run("e2fsck", "-f", "-p", disk)
            if os.path.exists(disk_server.FUSE):
                device = _serve(disk)
        if device is None:
            run("mount", "-t", "ext4", "-o", f"loop,{options}", disk, target)
        else:
            stack.callback(os.close, device)
            run("mount", "-t", "ext4", "-o", options, loop_devices.path_of(device), target)


def has_errors(disk: str) -> bool:
    """Return whether the kernel has recorded an error in the file system since its last check."""
    with open(disk, "rb") as file:
        head = file.read(2048).ljust(2048, b"\0")
    return bool(head[_STATE] & _HAS_ERRORS or struct.unpack_from("<I", head, _ERROR_COUNT)[0])


def _serve(disk: str) -> int:
    """Start a disk server. It holds a guard, which is a loop device for the first sector of the real file.

    The guard leads to the served device by their common name. It also makes `mount -o loop` refuse the file.
    """
    name, uuid = _SERVED + os.urandom(16).hex(), os.path.basename(os.path.dirname(os.path.abspath(disk)))
    with open(disk, "rb") as file:
        guard = loop_devices.attach(file.fileno(), loop_devices.READ_ONLY, name, size_limit=512)
    try:
        return disk_server.attach(disk, uuid, disk_server.ROOT, name=name, keep=guard)
    finally:
        os.close(guard)


def _current_device(file: int, patience_s: float) -> int | None:
    """Return a descriptor of the loop device that presents a file, if it has one.

    A device without a server is returned only after `patience_s`, because it is usually about to disappear.
    """
    identity, began = ((status := os.fstat(file)).st_dev, status.st_ino), time.monotonic()
    while names := {one.name for one in loop_devices.in_use() if one.file == identity}:
        waited_s = time.monotonic() - began
        for one in loop_devices.in_use():
            is_served = one.name.startswith(_SERVED)
            if one.name in names and is_served != (one.file == identity) and (is_served or waited_s >= patience_s):
                return os.dup(one.descriptor)
        if waited_s > 2 * RELEASE_TIMEOUT_S:
            raise OSError("the disk's previous server has not exited: try again")
        time.sleep(POLL_INTERVAL_S)
    return None
