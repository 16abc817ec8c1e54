"""Tracks the files of each process, and gives real files simulated timestamps and a disk that can be full."""

import builtins
import errno
import fcntl
import io
import os
import posix
import sqlite3
import stat
from contextlib import suppress
from functools import partial

import gevent
from gevent.socket import wait_read

from tests.simulation.system import leaks
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.process import HOLDERS

SYSTEM_PATHS = ("/proc/", "/sys/", "/run/", "/etc/nova0", "/etc/machine-id", "/etc/resolv.conf", "/var/lib/nova0")
BLOCK, BLOCKS = 4096, 25 << 20
HYPERVISOR_FILE = "fake-guests.json"  # It stands for the memory of a hypervisor, so a full disk does not affect it.
_STARTED = leaks.REAL_CLOCKS[0]()
_REAL_TIMES = _STARTED - 60, _STARTED + 86_400
_open, _flock, _connect = io.open, fcntl.flock, sqlite3.connect
_real = {name: getattr(posix, name) for name in dir(posix)}


def _resolved(path):
    """Return the real path or descriptor that a process means."""
    process = KERNEL.current
    if isinstance(path, int):
        return process.stdio[path] if 0 <= path < 3 else path
    text = os.fspath(path)
    if isinstance(text, str) and text.startswith(SYSTEM_PATHS) and not text.startswith("/proc/self/fd"):
        return f"{KERNEL.root if text.startswith('/proc/5') else process.computer.root}{text}"
    return path


def _name(path, directory=None):
    if isinstance(path, int):
        return _real["readlink"](f"/proc/self/fd/{path}")
    return os.path.abspath(path) if directory is None else os.path.join(_name(directory), path)


def _require_space(path):
    if KERNEL.current.computer.is_full and KERNEL.current.parent:
        name = _name(path)
        if name.startswith(str(KERNEL.root)) and HYPERVISOR_FILE not in name and "/proc/" not in name:
            KERNEL.counts["writes to a full disk"] += 1
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _stat(path, *, dir_fd=None, follow_symlinks=True):
    """Return a file's status. A file that was changed or read gets the simulated time when that is first seen."""
    path, (first, last) = _resolved(path), _REAL_TIMES
    found = _real["stat"](path, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
    is_changed, is_read = first < found.st_mtime < last, first < found.st_atime < last
    if (is_changed or is_read) and _name(path, dir_fd).startswith(str(KERNEL.root)):
        now = int(KERNEL.current.computer.time() * 1e9)
        times = now if is_read else found.st_atime_ns, now if is_changed else found.st_mtime_ns
        os.utime(path, ns=times, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
        return _real["stat"](path, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
    return found


def _open_file(file, mode="r", *arguments, **named):
    path = _resolved(file)
    if ("w" in mode or "x" in mode) and not isinstance(path, int):
        _require_space(path)
    opened = _open(path, mode, *arguments, **named)
    buffered = getattr(opened, "buffer", opened)
    if (raw := getattr(buffered, "raw", buffered)).closefd:
        HOLDERS.pop(raw.fileno(), None)
        KERNEL.current.files[raw] = None
    return opened


def _close(descriptor):
    if descriptor in HOLDERS:
        KERNEL.current.release(descriptor)
    else:
        _real["close"](descriptor)


def _dup2(source, target):
    if target > 2:
        return _real["dup2"](_resolved(source), target)
    process = KERNEL.current
    before, process.stdio[target] = process.stdio[target], os.dup(source)
    process.release(before)
    return target


def _read(descriptor, size):
    descriptor = _resolved(descriptor)
    if stat.S_ISFIFO(_real["stat"](descriptor).st_mode) and os.get_blocking(descriptor):
        wait_read(descriptor)
    return _real["read"](descriptor, size)


def _writing(name, descriptor, *arguments):
    _require_space(descriptor := _resolved(descriptor))
    return _real[name](descriptor, *arguments)


def _sync(descriptor):
    """Report the writes that a file object has made to a full disk. Nothing is synchronized."""
    if stat.S_ISREG(_real["stat"](descriptor).st_mode):
        _require_space(descriptor)


def _lock(file, operation):
    descriptor = file if isinstance(file, int) else file.fileno()
    while True:
        try:
            _flock(descriptor, operation | fcntl.LOCK_NB)
            break
        except BlockingIOError:
            if operation & fcntl.LOCK_NB:
                raise
            gevent.sleep(0.01)
    if (name := _name(descriptor)).endswith(".held"):  # The command line looks for these among a process's files.
        with suppress(FileExistsError):
            os.symlink(name, KERNEL.current.proc / "fd" / str(descriptor))


def _space(path):
    _real["stat"](_resolved(path))
    free = 0 if KERNEL.current.computer.is_full else BLOCKS * 3 // 4
    return os.statvfs_result((BLOCK, BLOCK, BLOCKS, free, free, BLOCKS, BLOCKS, BLOCKS, 0, 255))


class _Entries(list):
    """The sorted result of os.scandir."""

    def __init__(self, path="."):
        with _real["scandir"](_resolved(path)) as entries:
            super().__init__(sorted(entries, key=lambda one: one.name, reverse=True))

    def __iter__(self):
        return self

    __enter__ = __iter__

    def __next__(self):
        if not self:
            raise StopIteration
        return self.pop()

    def close(self, *_):
        self.clear()

    __exit__ = close


class Database(sqlite3.Connection):
    """A connection that fails on a full disk, and lets other processes run while it waits for a lock."""

    _changes = _busy_ms = 0

    def execute(self, sql, *values):
        if sql.startswith(("BEGIN", "COMMIT", "PRAGMA")):
            return self._control(sql, *values)
        return super().execute(sql, *values)

    def _control(self, sql, *values):
        if sql.startswith("BEGIN"):
            self._changes = self.total_changes
        elif sql == "COMMIT" and self.total_changes != self._changes and KERNEL.current.computer.is_full:
            KERNEL.counts["writes to a full disk"] += 1
            super().execute("ROLLBACK")
            error = sqlite3.OperationalError("database or disk is full")
            error.sqlite_errorcode = sqlite3.SQLITE_FULL
            raise error
        try:
            return super().execute(sql, *values)
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode == sqlite3.SQLITE_BUSY:
                gevent.sleep(0.05)
            raise


def _open_database(*arguments, **named):
    connection = _connect(*arguments, **named | {"factory": Database})
    KERNEL.current.files[connection] = None
    return connection


def _holding(name):
    return lambda path, *arguments, **named: KERNEL.current.hold(_real[name](_resolved(path), *arguments, **named))


def install():
    builtins.open = io.open = _open_file
    os.open, os.dup, os.memfd_create = map(_holding, ("open", "dup", "memfd_create"))
    os.pipe = lambda: tuple(map(KERNEL.current.hold, _real["pipe"]()))
    os.close = posix.close = _close
    os.dup2, os.read, os.fsync, os.fdatasync, fcntl.flock = _dup2, _read, _sync, _sync, _lock
    os.write, os.pwrite = partial(_writing, "write"), partial(_writing, "pwrite")
    os.stat, os.fstat, os.lstat = _stat, _stat, partial(_stat, follow_symlinks=False)
    os.listdir, os.scandir = lambda path=".": sorted(_real["listdir"](_resolved(path))), _Entries
    os.statvfs = os.fstatvfs = _space
    os.get_terminal_size = lambda descriptor=1: _real["get_terminal_size"](_resolved(descriptor))
    sqlite3.connect = _open_database
