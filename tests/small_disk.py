"""Provides a small ext4 file system that a test can fill without using space on the real disk."""

import fcntl
import os
import posix
import struct
import subprocess
import tempfile
from contextlib import contextmanager, suppress

EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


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


class Disk:
    """An ext4 file system in a sparse file, which can lose its unflushed writes as in a power cut."""

    def __init__(self, directory, size_mb):
        self.directory, self._image = directory, directory.with_suffix(".img")
        directory.mkdir(exist_ok=True)
        subprocess.run(
            ["mke2fs", "-q", "-t", "ext4", "-m", "0", self._image, f"{size_mb}M"], check=True, capture_output=True
        )
        self._mount()

    def discard_cache(self):
        assert os.path.ismount(self.directory)  # The request would otherwise stop this machine's own file system.
        descriptor = os.open(self.directory, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        posix.close(descriptor)

    def mount_again(self):
        subprocess.run(["umount", "--lazy", self.directory], check=True)
        # The old device can outlive its mount, and would write its cached blocks over those of the new one.
        subprocess.run(["cp", "--sparse=always", self._image, copied := self._image.with_suffix(".new")], check=True)
        copied.replace(self._image)
        self._mount()

    def remove(self):
        subprocess.run(["umount", "--lazy", self.directory], check=True)
        self._image.unlink()

    def _mount(self):
        subprocess.run(["mount", "-o", "loop,noinit_itable", self._image, self.directory], check=True)
