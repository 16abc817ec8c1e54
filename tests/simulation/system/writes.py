"""Reports each change of a file to the disk of the computer that makes it."""

import os
import posix
import re
import stat
import sys
from functools import partial
from posix import link, lstat, mkdir, readlink, rename

from tests.simulation.system import disk
from tests.simulation.system.kernel import KERNEL

# These modules stand for a hypervisor or a storage daemon, which synchronizes its state and its guests' disks itself.
DURABLE_MODULES = ("nova0.host.virt.fake", "nova0.host.volumes.fake")
TRANSPARENT_MODULES = ("tests.simulation.system.", "tests.simulation.power_cuts")  # Their writes are not a test's.
NOT_ON_A_DISK = re.compile("/proc/|^/(ports|shared)/")  # They belong to the kernel or to a file server.


def absolute(path, directory=None):
    if isinstance(path, int):
        return readlink(f"/proc/self/fd/{path}")
    path = os.fsdecode(path)
    return os.path.abspath(path if directory is None else os.path.join(absolute(directory), path))


def sync(inode):
    for computer in KERNEL.computers.values():
        computer.disk.sync(inode)


def settle(subjects, except_on=None):
    for computer in KERNEL.computers.values():
        if computer.disk is not except_on:
            computer.disk.settle(subjects)


def _is_durable():
    """Return whether the caller is a test or a fake driver. A test may write in any process, in place of a guest."""
    frame, modules = sys._getframe(), []
    while frame:
        modules.append(frame.f_globals.get("__name__", ""))
        frame = frame.f_back
    ours = [one for one in modules if one.startswith(("nova0.", "tests.")) and not one.startswith(TRANSPARENT_MODULES)]
    is_test = not KERNEL.current.parent or (ours and ours[0].startswith("tests."))
    return is_test or any(one.startswith(DURABLE_MODULES) for one in ours)


def own_disk(*paths):
    """Return the disk that may lose the caller's change of these paths, or None. No other disk will undo the change."""
    root = str(KERNEL.root)
    if not all(path.startswith(root) and "/proc/" not in path for path in paths):
        return None
    is_on_a_disk = not any(NOT_ON_A_DISK.search(path.removeprefix(root)) for path in paths)
    own = KERNEL.current.computer.disk if is_on_a_disk and not _is_durable() else None
    found = (disk.status(name) for path in paths for name in (path, os.path.dirname(path)))
    settle({*paths, *(one.st_ino for one in found if one)}, except_on=own)
    return own


def opening(path, flags, open_file):
    """Call `open_file`, which opens `path` for writing and returns a descriptor or a file object."""
    before = disk.status(path)
    if (before and not stat.S_ISREG(before.st_mode)) or not (own := own_disk(path)):
        return open_file()
    is_emptied = before and before.st_size and flags & os.O_TRUNC
    if is_emptied:
        own.sync(before.st_ino)  # The journal restores one version of the old contents.
        content = _read(path)
    opened = open_file()
    inode = lstat(path).st_ino
    if is_emptied:
        own.settle({inode})
        own.record(f"truncation of {path}", partial(_refill, path, content), [path], inode)
    elif not before:
        own.record(f"creation of {path}", partial(posix.unlink, path), [path], inode)
    own.watch(path, inode, opened if isinstance(opened, int) else opened.fileno(), bool(flags & os.O_APPEND))
    return opened


def _read(path):
    descriptor = disk.open_descriptor(path, os.O_RDONLY | os.O_NOATIME)
    content = disk.pread(descriptor, disk.MAX_SAVED_BYTES, 0)
    disk.close(descriptor)
    return content


def _refill(path, content):
    descriptor = disk.open_descriptor(path, os.O_WRONLY | os.O_TRUNC)
    disk.pwrite(descriptor, content, 0)
    disk.close(descriptor)


def _creating(call, path):
    own = own_disk(path)
    call()
    if own:
        own.record(f"creation of {path}", partial(disk.remove, path), [path], lstat(path).st_ino)


def _removing(call, path, source=None):
    """Call a function that removes `path`, or replaces it with `source`."""
    paths = [path, source] if source else [path]
    if not (own := own_disk(*paths)):
        return call()
    old = disk.status(path)
    if old and not source and stat.S_ISSOCK(old.st_mode):
        return call()
    is_file = old and (stat.S_ISREG(old.st_mode) or stat.S_ISLNK(old.st_mode))
    kept = own.link(path, old.st_ino) if is_file else None
    try:
        call()
    except OSError:
        if kept:
            kept.remove()
        raise

    def undo():
        if source:
            rename(path, source)
        if kept:
            link(kept.path, path, follow_symlinks=False)
        elif old and stat.S_ISDIR(old.st_mode):
            mkdir(path, stat.S_IMODE(old.st_mode))

    text = f"renaming of {source} to {path}" if source else f"removal of {path}"
    return own.record(text, undo, paths, (lstat(path) if source else old).st_ino, kept)


def _mkdir(path, mode=0o777, *, dir_fd=None):
    _creating(partial(mkdir, path, mode, dir_fd=dir_fd), absolute(path, dir_fd))


def _link(source, path, **named):
    _creating(partial(link, source, path, **named), absolute(path, named.get("dst_dir_fd")))


def _symlink(source, path, *arguments, **named):
    _creating(partial(posix.symlink, source, path, *arguments, **named), absolute(path, named.get("dir_fd")))


def _remove(function, path, *, dir_fd=None):
    _removing(partial(function, path, dir_fd=dir_fd), absolute(path, dir_fd))


def _rename(source, path, **named):
    names = absolute(path, named.get("dst_dir_fd")), absolute(source, named.get("src_dir_fd"))
    _removing(partial(rename, source, path, **named), *names)


def install():
    from nova0.host.volumes.records import Records

    # A host saves the time to synchronize these records if its volumes are fake. Real hosts synchronize them.
    Records.__init__ = lambda self, state_dir, lasting=True, init=Records.__init__: init(self, state_dir)
    os.mkdir, os.link, os.symlink, os.rename, os.replace = _mkdir, _link, _symlink, _rename, _rename
    os.unlink = os.remove = partial(_remove, posix.unlink)
    os.rmdir = partial(_remove, posix.rmdir)
