"""Opens the files below a shared directory without following a link, because guests can change them at any time."""

from __future__ import annotations

import errno
import os
import posix
import stat
from collections.abc import Iterator
from contextlib import contextmanager

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


@contextmanager
def closing(descriptor: int) -> Iterator[int]:
    try:
        yield descriptor
    finally:
        posix.close(descriptor)  # gevent's os.close must not be called from a native thread.


@contextmanager
def directory(parent: int | None, path: bytes) -> Iterator[int]:
    """Open a directory below `parent`, or below the root directory. Raise OSError if any part of the path is a link."""
    descriptor = os.open("/" if parent is None else ".", _DIRECTORY, dir_fd=parent)
    for name in filter(None, path.split(b"/")):
        with closing(descriptor):
            descriptor = os.open(name, _DIRECTORY, dir_fd=descriptor)
    with closing(descriptor):
        yield descriptor


@contextmanager
def regular_file(root: int, path: bytes, flags: int) -> Iterator[int]:
    """Open an existing file. Its type is checked first, because opening a device or a FIFO has effects."""
    folder, _, name = path.rpartition(b"/")
    with (
        directory(root, folder) as parent,
        closing(os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)) as handle,
    ):
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(errno.ENOENT, "it is no longer a regular file")
        with closing(os.open(f"/proc/self/fd/{handle}", flags | os.O_CLOEXEC)) as descriptor:
            yield descriptor


def mount_points() -> list[str]:
    with open("/proc/self/mounts", errors="replace") as file:
        return [line.split()[1].replace("\\040", " ") for line in file]
