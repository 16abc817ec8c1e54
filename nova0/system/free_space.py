"""Keeps nova0's own copies of disks out of the free space that running guests and the database need.

Each piece of work calls `require` with its needs before it writes, and `check` while it writes.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

RESERVE_BYTES = 256 << 20
_FICLONE = 0x40049409

Need = tuple[Path, int]  # These are a file or a directory, which need not exist, and the bytes to be written there.


class NotEnoughSpace(OSError):
    """The message names the work, the directory and the figures. It has no remedy."""

    def __init__(self, message: str) -> None:
        super().__init__(errno.ENOSPC, message)

    def __str__(self) -> str:
        return str(self.strerror)


def reserve_of(total_bytes: int) -> int:
    """Return the bytes that must stay free on a file system of this size."""
    return min(RESERVE_BYTES, total_bytes // 10)


def require(what: str, *needs: Need) -> None:
    """Raise NotEnoughSpace unless each file system has the sum of its needs beside its reserve."""
    places, sums = dict[int, Path](), Counter[int]()
    for path, count in needs:
        place = next(one for one in (path, *path.parents) if one.is_dir())
        places.setdefault(device := place.stat().st_dev, place)
        sums[device] += count
    for device, place in places.items():
        usage = shutil.disk_usage(place)
        if usage.free < sums[device] + (reserve := reserve_of(usage.total)):
            needed = f"{amount(sums[device])} and a reserve" if sums[device] else "a reserve"
            raise NotEnoughSpace(
                f"there is not enough space for {what}: it needs {needed} of {amount(reserve)} in {place}, but only "
                f"{amount(usage.free)} are free"
            )


def check(what: str, path: Path) -> None:
    """Raise NotEnoughSpace if work that writes to this path has reached the reserve."""
    require(what, (path, 0))


def allocated(path: Path) -> int:
    """Return the bytes that a sparse file occupies, or 0 if it does not exist."""
    try:
        return path.stat().st_blocks * 512
    except FileNotFoundError:
        return 0


def need_of_clone(source: Path) -> Need:
    """Return the need of a copy beside a file, which is nothing if the file system shares their blocks."""
    try:
        with ExitStack() as stack:
            files = [os.open(source.parent, os.O_TMPFILE | os.O_RDWR, 0o600)]
            stack.callback(os.close, files[0])
            files.append(os.open(source.parent, os.O_TMPFILE | os.O_RDWR, 0o600))
            stack.callback(os.close, files[1])
            fcntl.ioctl(files[0], _FICLONE, files[1])
    except OSError:
        return source, allocated(source)
    return source, 0


def amount(count: int) -> str:
    """Return a number of bytes in MiB or GiB."""
    return f"{count / 2**30:.1f} GiB" if count >= 10 << 30 else f"{count / 2**20:.0f} MiB"
