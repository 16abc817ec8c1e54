"""Writes the files of a backup into a shared directory. All functions block, and raise OSError.

The files are collected in a hidden directory, and get their places only when all of them are complete.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
import time
from contextlib import suppress
from pathlib import Path, PurePath

from nova0.host.shares import walking
from nova0.objects.share_files import RESERVED_PREFIX, Entry, Part, is_saved_attribute
from nova0.system import free_space

INCOMING = RESERVED_PREFIX + b"restore"
_ACLS = (b"system.posix_acl_access", b"system.posix_acl_default")
_PRIVILEGES = stat.S_ISUID | stat.S_ISGID


def has_files(source: str) -> bool:
    with suppress(FileNotFoundError), walking.directory(None, os.fsencode(source)) as root:
        return bool(_contents(root))
    return False


def begin(source: str, size: int) -> None:
    """Create the share's directory if it is missing, and an empty place for `size` bytes in it."""
    if inside := [one for one in walking.mount_points() if PurePath(source) in PurePath(one).parents]:
        raise OSError(errno.EBUSY, f"another file system is mounted on {inside[0]}: unmount it first")
    os.makedirs(source, 0o755, exist_ok=True)
    discard(source)
    free_space.require("the restore", (Path(source), size))
    with walking.directory(None, os.fsencode(source)) as root:
        os.mkdir(INCOMING, 0o700, dir_fd=root)
        with walking.directory(root, INCOMING) as incoming:
            _remove_acls(incoming)  # The new files must not inherit the present ones.


def write(source: str, parts: list[Part]) -> int:
    """Write parts in their order, and return the number of extended attributes that the file system has refused.

    A directory is created if `length` is 0 and `start` is 0, and gets its attributes when it comes with `start` 1.
    """
    free_space.require("the restore", (Path(source), sum(len(one.data) for one in parts)))
    with walking.directory(None, os.fsencode(source) + b"/" + INCOMING) as root:
        return sum(_write(root, part) for part in parts)


def finish(source: str, top: Entry, replace: bool) -> str:
    """Move the new files into the share. Return the name of the directory with the earlier files, or ""."""
    with walking.directory(None, os.fsencode(source)) as root, walking.directory(root, INCOMING) as incoming:
        _sync_file_system(root)
        aside = b""
        if earlier := _contents(root):
            if not replace:
                raise OSError(errno.ENOTEMPTY, "files have appeared in it during the restore")
            aside = RESERVED_PREFIX + time.strftime("replaced-%Y%m%d-%H%M%S").encode()
            os.mkdir(aside, 0o700, dir_fd=root)
            with walking.directory(root, aside) as kept:
                for name in earlier:
                    os.rename(name, name, src_dir_fd=root, dst_dir_fd=kept)
        for name in map(os.fsencode, os.listdir(incoming)):
            if name == b"lost+found" and os.access(name, os.F_OK, dir_fd=root, follow_symlinks=False):
                continue
            os.rename(name, name, src_dir_fd=incoming, dst_dir_fd=root)
        shutil.rmtree(os.fsdecode(INCOMING), dir_fd=root)
        _remove_acls(root)
        _apply(root, top)
        _sync_file_system(root)
    return aside.decode()


def discard(source: str) -> None:
    """Delete the files of an unfinished restore."""
    with suppress(FileNotFoundError), walking.directory(None, os.fsencode(source)) as root:
        if stat.S_ISDIR(os.lstat(INCOMING, dir_fd=root).st_mode):
            shutil.rmtree(os.fsdecode(INCOMING), dir_fd=root)
        else:
            os.unlink(INCOMING, dir_fd=root)


def _contents(root: int) -> list[bytes]:
    names = map(os.fsencode, os.listdir(root))
    return [name for name in names if name != b"lost+found" and not name.startswith(RESERVED_PREFIX)]


def _write(root: int, part: Part) -> int:
    entry = part.entry
    folder, _, name = entry.path.rpartition(b"/")
    with walking.directory(root, folder) as parent:
        if entry.kind == "directory" and part.start:
            with walking.directory(parent, name) as directory:
                return _apply(directory, entry)
        if entry.kind == "directory":
            os.mkdir(name, 0o700, dir_fd=parent)
        elif entry.kind == "symlink":
            os.symlink(entry.target, name, dir_fd=parent)
            if (status := os.lstat(name, dir_fd=parent)).st_uid != entry.uid or status.st_gid != entry.gid:
                os.chown(name, entry.uid, entry.gid, dir_fd=parent, follow_symlinks=False)
            os.utime(name, ns=(entry.mtime_ns, entry.mtime_ns), dir_fd=parent, follow_symlinks=False)
        elif entry.kind == "hardlink":
            with walking.regular_file(root, entry.target, os.O_PATH) as first:
                os.link(f"/proc/self/fd/{first}", name, dst_dir_fd=parent, follow_symlinks=True)
        elif entry.kind == "file":
            if not part.start:
                with walking.closing(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent)):
                    pass
            with walking.regular_file(parent, name, os.O_WRONLY) as file:
                return _fill(file, part)
    return 0


def _fill(file: int, part: Part) -> int:
    if (status := os.fstat(file)).st_nlink > 1 or status.st_mode & _PRIVILEGES:
        raise OSError(errno.EPERM, "a guest has changed the files during the restore")
    data, position = memoryview(part.data), part.start
    while data:
        written = os.pwrite(file, data, position)
        data, position = data[written:], position + written
    if not part.is_last:
        return 0
    os.ftruncate(file, part.entry.size)
    return _apply(file, part.entry)


def _apply(descriptor: int, entry: Entry) -> int:
    """Set a file's owner, mode, time and extended attributes. Return the number of attributes that were refused."""
    if (status := os.fstat(descriptor)).st_uid != entry.uid or status.st_gid != entry.gid:
        os.fchown(descriptor, entry.uid, entry.gid)
    os.fchmod(descriptor, entry.mode if stat.S_ISDIR(status.st_mode) else entry.mode & ~_PRIVILEGES)
    refused = 0
    for name, value in (entry.attributes or {}).items():
        try:
            if is_saved_attribute(name):
                os.setxattr(descriptor, name, value)
        except OSError:
            refused += 1
    os.utime(descriptor, ns=(entry.mtime_ns, entry.mtime_ns))
    return refused


def _remove_acls(descriptor: int) -> None:
    for name in _ACLS:
        with suppress(OSError):
            os.removexattr(descriptor, name)


def _sync_file_system(descriptor: int) -> None:
    import ctypes

    if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
