"""Performs the system calls that the guard has intercepted, unless they would create a privileged file in a share.

`prepare` copies a call's arguments. Its result runs in a process that has become the caller, and checks and changes the
same open file, so a container gains nothing by changing its memory or its paths meanwhile. Both raise OSError.
"""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Callable
from functools import partial

from nova0.host.shares.caller import Caller
from nova0.host.shares.system_calls import SPECIAL_BITS
from nova0.system import mounts

# The mounts of a share have these flags, which a container cannot change. The second one only identifies them.
SHARE_ATTRIBUTES, _SHARE_FLAGS = mounts.NO_SETUID | mounts.NO_DIRECTORY_TIMES, os.ST_NOSUID | os.ST_NODIRATIME
# An action gets the directory /proc/self/fd of the host. It may return a descriptor, and whether exec closes it.
Action = Callable[[int], tuple[int, bool] | None]
_NO_FOLLOW, _EMPTY_PATH, _FSOPEN, _FSOPEN_CLOEXEC = 0x100, 0x1000, 430, 0x1
_OVERLAY = b"overlay"
_COMMA, _COLON = re.compile(rb"(?<!\\),"), re.compile(rb"(?<!\\):")  # A backslash escapes both.
_LAYERS = (b"lowerdir", b"lowerdir+", b"datadir+", b"upperdir", b"workdir")


def prepare(name: str, arguments: list[int], caller: Caller) -> Action:
    """Read the arguments of one of the calls that `system_calls` selects."""
    if name == "mount":
        source, target, kind, data = (caller.string(arguments[at]) if arguments[at] else None for at in (0, 1, 2, 4))
        return partial(_mount, source, target, kind, arguments[3], data)
    if name == "fsopen":
        return partial(_open_file_system, caller.string(arguments[0]), arguments[1] & 0xFFFFFFFF)
    has_path, start = name not in ("fchmod", "fsetxattr"), None
    if not has_path or name in ("fchmodat", "fchmodat2", "openat", "mknodat"):
        start, arguments = caller.descriptor(arguments[0]), arguments[1:]
    path, arguments = (caller.string(arguments[0]), arguments[1:]) if has_path else (b"", arguments)
    first, second, _, fourth, *_ = (one & 0xFFFFFFFF for one in arguments)
    if name.startswith("mknod"):
        return partial(_make_node, start, path, first, second)
    if name == "creat":
        return partial(_create, start, path, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, first)
    if name.startswith("open"):
        return partial(_create, start, path, first, second)
    flags = _EMPTY_PATH if not has_path else {"fchmodat2": second, "lsetxattr": _NO_FOLLOW}.get(name, 0)
    find = partial(_find, start, path, flags)
    if name.endswith("xattr"):
        value = caller.memory(arguments[1], arguments[2] & 0xFF)
        return partial(_set_attribute, find, caller.string(arguments[0]), value, fourth)
    return partial(_change_mode, find, first & 0o7777)


def _find(start: int | None, path: bytes, flags: int) -> int:
    if not path and flags & _EMPTY_PATH:
        return os.open(".", os.O_PATH) if start is None else start
    return os.open(path, os.O_PATH | (os.O_NOFOLLOW if flags & _NO_FOLLOW else 0), dir_fd=start)


def _refuse_in_share(file: int) -> None:
    if os.fstatvfs(file).f_flag & _SHARE_FLAGS == _SHARE_FLAGS:
        raise OSError(errno.EPERM, "the file is in a share")


def _change_mode(find: Callable[[], int], mode: int, descriptors: int) -> None:
    if stat.S_ISLNK(kind := os.fstat(file := find()).st_mode):
        raise OSError(errno.EOPNOTSUPP, "a symbolic link has no mode")
    if not stat.S_ISDIR(kind):  # The special bits of a directory grant nothing.
        _refuse_in_share(file)
    os.chmod(str(file), mode, dir_fd=descriptors)


def _set_attribute(find: Callable[[], int], name: bytes, value: bytes, flags: int, descriptors: int) -> None:
    file = find()
    if name == b"security.capability":
        _refuse_in_share(file)
    os.fchdir(descriptors)
    os.setxattr(str(file), name, value, flags)


def _create(start: int | None, path: bytes, flags: int, mode: int, descriptors: int) -> tuple[int, bool]:
    """Open a file, and omit the special bits of a new one. A container's first write would clear them anyway."""
    os.close(descriptors)
    return os.open(path, flags & 0x7FFFFFFF, mode & 0o1777, dir_fd=start), bool(flags & os.O_CLOEXEC)


def _make_node(start: int | None, path: bytes, mode: int, device: int, descriptors: int) -> None:
    os.close(descriptors)
    os.mknod(path, mode & 0xFFFF & ~SPECIAL_BITS, device, dir_fd=start)


def _open_file_system(kind: bytes, flags: int, descriptors: int) -> tuple[int, bool]:
    if kind.partition(b".")[0] == _OVERLAY:  # Programs then use mount(2), where the guard sees the layers.
        raise OSError(errno.ENOSYS, "an overlay needs mount(2)")
    return mounts.call("syscall", _FSOPEN, kind, flags), bool(flags & _FSOPEN_CLOEXEC)


def _mount(
    source: bytes | None, target: bytes | None, kind: bytes | None, flags: int, data: bytes | None, descriptors: int
) -> None:
    """Mount a new file system. An overlay must not write to a share, because its copies keep their special bits."""
    if kind and kind.partition(b".")[0] == _OVERLAY and target and data and b"workdir" in data:
        target, data = b"%d" % os.open(target, os.O_PATH), b",".join(map(_open_layers, _COMMA.split(data)))
        os.fchdir(descriptors)
    else:
        os.close(descriptors)
    mounts.call("mount", source, target, kind, flags, data)


def _open_layers(option: bytes) -> bytes:
    """Replace the paths of an overlay's option with descriptors. The upper layer shares the mount of `workdir`."""
    name, _, value = option.partition(b"=")
    if name not in _LAYERS:
        if b"workdir" in option or b"\\" in option:
            raise OSError(errno.EINVAL, "the option is unknown")
        return option
    paths = _COLON.split(value) if name == b"lowerdir" else [value]
    layers = [os.open(re.sub(rb"(?s)\\(.)", rb"\1", path), os.O_PATH) if path else None for path in paths]
    if name == b"workdir" and layers[0] is not None:
        _refuse_in_share(layers[0])
    return name + b"=" + b":".join(b"" if one is None else b"%d" % one for one in layers)
