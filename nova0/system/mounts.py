"""Wraps the system calls for mounts and namespaces that Python 3.11 lacks. Each function raises OSError.

Only single-threaded helper programs use this module, because it changes the namespaces of the calling process.
"""

from __future__ import annotations

import ctypes
import os
import struct

NEW_MOUNTS, NEW_USERS, NEW_NETWORK = 0x20000, 0x10000000, 0x40000000
READ_ONLY, NO_SETUID, NO_DEVICES, NO_SYMLINKS = 0x1, 0x2, 0x4, 0x200000
SCRATCH = "/run/nova0-mounts"  # This directory has contents only in private namespaces.

_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442  # These numbers are the same on all supported architectures.
_FSOPEN, _FSCONFIG, _FSMOUNT = 430, 431, 432
_SET_FLAG, _SET_STRING, _CREATE = 0, 1, 6
_AT_FDCWD, _AT_EMPTY_PATH, _AT_RECURSIVE = -100, 0x1000, 0x8000
_CLONE, _FROM_EMPTY_PATH, _TO_SYMLINKS, _ID_MAP, _DETACH = 0x1, 0x4, 0x10, 0x100000, 0x2
_RECURSIVE, _PRIVATE, _SLAVE = 0x4000, 0x40000, 0x80000
_libc = ctypes.CDLL(None, use_errno=True)


def _call(name: str, *arguments: int | bytes | None) -> int:
    result: int = getattr(_libc, name)(*(ctypes.c_long(one) if isinstance(one, int) else one for one in arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def unshare(kinds: int) -> None:
    _call("unshare", kinds)


def join(namespace: int) -> None:
    """Enter the namespace that a file descriptor refers to."""
    _call("setns", namespace, 0)


def enter_private_namespace() -> None:
    """Enter a mount namespace whose changes stay invisible to the host, with an empty SCRATCH directory."""
    unshare(NEW_MOUNTS)
    _call("mount", None, b"/", None, _RECURSIVE | _SLAVE, None)
    os.makedirs(SCRATCH, exist_ok=True)
    _call("mount", b"scratch", SCRATCH.encode(), b"tmpfs", 0, b"mode=755")


def clone(source: int, attributes: int = 0, user_namespace: int = 0) -> int:
    """Return a detached copy of the mounts at a file descriptor, with the IDs of `user_namespace` if it is given."""
    flags = _AT_EMPTY_PATH | _AT_RECURSIVE
    tree = _call("syscall", _OPEN_TREE, source, b"", flags | _CLONE | os.O_CLOEXEC)
    settings = struct.pack("4Q", attributes | (_ID_MAP if user_namespace else 0), 0, _PRIVATE, user_namespace)
    _call("syscall", _MOUNT_SETATTR, tree, b"", flags, settings, len(settings))
    return tree


def attach(tree: int, target: str) -> None:
    """Mount the result of `clone`, and close it."""
    _call("syscall", _MOVE_MOUNT, tree, b"", _AT_FDCWD, os.fsencode(target), _FROM_EMPTY_PATH | _TO_SYMLINKS)
    os.close(tree)


def create(kind: str, options: dict[str, str | None]) -> int:
    """Return a descriptor of a new file system that is mounted nowhere. An option without a value is a flag."""
    context = _call("syscall", _FSOPEN, kind.encode(), 0)
    try:
        for name, value in options.items():
            setting = (
                (_SET_FLAG, name.encode(), None) if value is None else (_SET_STRING, name.encode(), value.encode())
            )
            _call("syscall", _FSCONFIG, context, *setting, 0)
        _call("syscall", _FSCONFIG, context, _CREATE, None, None, 0)
        return _call("syscall", _FSMOUNT, context, 0, 0)
    finally:
        os.close(context)


def flush(file: int) -> None:
    """Write the cached data of a descriptor's file system to its disk, including the pages of shared mappings."""
    _call("syncfs", file)


def unmount(target: str, *, lazy: bool = False) -> None:
    _call("umount2", os.fsencode(target), _DETACH if lazy else 0)
