"""Whose a guest's files are: the hypervisor's user's, and nobody else reads them. All changes of mode and owner of
disks, consoles, config drives and cached images are made here.

Folders are 0700, files 0600. What lies in a guest's folder may have been put there by a hypervisor that its guest broke
out of: links are never followed, and a file with more than one name is left alone.
"""

from __future__ import annotations

import contextlib
import os
import posix
import stat
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from nova0.host.disk import file_server

FOLDER, FILE = 0o700, 0o600
PASSAGE = 0o711  # may be passed through, not listed


@dataclass(frozen=True)
class Owner:
    """The user and group the hypervisor runs guests as. Only root can give files away."""

    uid: int
    gid: int

    def folder(self, path: Path) -> None:
        """Make a folder, or take one that is there. Raises OSError."""
        file_server.call(self._folder, path)

    def _folder(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            path.mkdir(mode=FOLDER)
        with opened(path, os.O_DIRECTORY) as descriptor:
            self._take(descriptor, FOLDER)

    def file(self, path: Path) -> None:
        """Make an empty file, or take one that is there. Raises OSError."""
        file_server.call(self._file, path)

    def _file(self, path: Path) -> None:
        with opened(path, os.O_CREAT) as descriptor:
            if _is_a_file(descriptor):
                self._take(descriptor, FILE)

    def descriptor(self, descriptor: int) -> None:
        """Take a file that is open, out of a folder that only we pass. Raises OSError."""
        self._take(descriptor, FILE)

    def read(self, path: Path, most_bytes: int) -> bytes:
        """The beginning of a file that is this user's. Raises OSError."""
        with opened(path, 0) as descriptor:
            if not _is_a_file(descriptor) or os.fstat(descriptor).st_uid != self.uid:
                raise PermissionError(f"{path} is not a file owned by the hypervisor's user")
            with open(descriptor, "rb", closefd=False) as file:
                return file.read(most_bytes)

    def everything(self, path: Path) -> None:
        """A folder and all that is in it, made by an earlier version or by another program."""
        if not path.exists():
            return
        self.folder(path)
        for _, folders, files, at in os.fwalk(path):
            for name in folders:
                with contextlib.suppress(OSError), opened(Path(name), os.O_DIRECTORY, at) as descriptor:
                    self._take(descriptor, FOLDER)
            for name in files:
                with contextlib.suppress(OSError), opened(Path(name), 0, at) as descriptor:
                    if _is_a_file(descriptor):
                        self._take(descriptor, FILE)

    def _take(self, descriptor: int, mode: int) -> None:
        status = os.fstat(descriptor)
        if os.geteuid() == 0 and (status.st_uid, status.st_gid) != (self.uid, self.gid):
            os.fchown(descriptor, self.uid, self.gid)
        if stat.S_IMODE(status.st_mode) != mode:
            os.fchmod(descriptor, mode)


def ours() -> Owner:
    """This process's own user, as which its hypervisor runs guests where nothing says otherwise."""
    return Owner(os.geteuid(), os.getegid())


def passage(path: Path) -> None:
    """A folder that others pass through, and can neither list nor put a link into. Raises OSError."""
    path.mkdir(parents=True, exist_ok=True, mode=PASSAGE)
    if stat.S_IMODE(path.stat().st_mode) != PASSAGE:
        path.chmod(PASSAGE)
    if os.geteuid() == 0 and path.stat().st_uid:
        os.chown(path, 0, 0)


def close_socket(path: Path) -> bool:
    """Make a UNIX socket its owner's alone; False where there is none."""
    try:
        descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    except OSError:
        return False
    try:
        if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
            return False
        os.chmod(f"/proc/self/fd/{descriptor}", FILE)
        return True
    finally:
        posix.close(descriptor)


@contextlib.contextmanager
def opened(path: Path, flags: int, at: int | None = None) -> Iterator[int]:
    """A descriptor for reading, of what is no link. `at`: that of the folder it is in. Raises OSError."""
    descriptor = file_server.call(os.open, path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | flags, FILE, dir_fd=at)
    try:
        yield descriptor
    finally:
        posix.close(descriptor)


def _is_a_file(descriptor: int) -> bool:
    status = os.fstat(descriptor)
    return stat.S_ISREG(status.st_mode) and status.st_nlink == 1


def read_at(path: Path, offset: int, length: int) -> bytes:
    """Read from a local or remote file without following a symbolic link. Raise OSError."""

    def read(path: Path) -> bytes:
        with opened(path, 0) as descriptor:
            return os.pread(descriptor, length, offset)

    return file_server.call(read, path)
