"""Provides a small ext4 file system that a test can fill without using space on the real disk."""

import os
import subprocess
import tempfile
from contextlib import contextmanager, suppress


@contextmanager
def mounted_on(directory, size_mb):
    """Move the contents of a directory into a new file system for the duration of the block."""
    with tempfile.NamedTemporaryFile() as image:
        subprocess.run(
            ["mke2fs", "-q", "-t", "ext4", "-b", "4096", "-m", "0", "-d", directory, image.name, f"{size_mb}M"],
            check=True,
        )
        subprocess.run(["mount", "-o", "loop,noinit_itable", image.name, directory], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def fill(directory, leave=0):
    """Take all free blocks but `leave` bytes at once, as another program can. Return the file that has them."""
    assert os.path.ismount(directory)
    with open(filler := directory / "filler", "ab") as file:
        space = os.statvfs(directory)
        wanted = space.f_bavail * space.f_frsize - leave
        for step in (1 << 30, 1 << 20, 4096):
            with suppress(OSError):
                while wanted >= step or not leave:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
                    wanted -= step
    return filler
