"""Creates and lists loop devices. Helper programs use this module, so it imports only the standard library."""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

READ_ONLY, DIRECT_IO = 0x1, 0x10
_AUTOCLEAR = 0x4
_GET_STATUS, _CONFIGURE, _GET_FREE = 0x4C05, 0x4C0A, 0x4C82
_INFO = struct.Struct("=QQ16xQ12xI64s112x")  # These are the device, inode, size limit, flags and name of loop_info64.


class Loop(NamedTuple):
    descriptor: int
    file: tuple[int, int]  # These are the device and the inode of the backing file.
    name: str


def attach(file: int, flags: int, name: str = "", size_limit: int = 0) -> int:
    """Return a descriptor of a new loop device, which disappears when it is neither open nor mounted."""
    settings = struct.pack("=II", file, 512) + _INFO.pack(0, 0, size_limit, flags | _AUTOCLEAR, name.encode())
    with open("/dev/loop-control", "rb") as control:
        while True:
            device = os.open(f"/dev/loop{fcntl.ioctl(control, _GET_FREE)}", os.O_RDWR)
            try:
                fcntl.ioctl(device, _CONFIGURE, settings + bytes(64))
                return device
            except OSError as error:
                os.close(device)
                if error.errno != errno.EBUSY:  # Otherwise, another process has taken this device.
                    raise


def in_use() -> Iterator[Loop]:
    """Yield each loop device that has a file. Its descriptor is closed before the next one is yielded."""
    for name in os.listdir("/sys/block"):
        if os.path.exists(f"/sys/block/{name}/loop"):
            with suppress(OSError), open(f"/dev/{name}", "rb", buffering=0) as device:
                number, inode, _, _, label = _INFO.unpack(fcntl.ioctl(device, _GET_STATUS, bytes(_INFO.size)))
                yield Loop(device.fileno(), (number, inode), label.rstrip(b"\0").decode(errors="replace"))


def served() -> list[str]:
    """Return the names of the devices whose file is the root of a mount, as that of a disk server is."""
    found = []
    for name in os.listdir("/sys/block"):
        with suppress(OSError), open(f"/sys/block/{name}/loop/backing_file") as file:
            found += [name] * (file.read() == "/\n")
    return found


def path_of(descriptor: int) -> str:
    """Return the node of an open device."""
    return os.readlink(f"/proc/self/fd/{descriptor}")
