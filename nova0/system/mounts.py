"""Wraps the system calls for mounts and namespaces that Python 3.11 lacks. Each function raises OSError.

Only single-threaded helper programs use this module, because it changes the namespaces of the calling process.
"""

from __future__ import annotations

import ctypes
import os
import struct

NEW_MOUNTS, NEW_USERS, NEW_NETWORK = 0x20000, 0x10000000, 0x40000000
READ_ONLY, NO_SETUID, NO_DEVICES, NO_DIRECTORY_TIMES, NO_SYMLINKS = 0x1, 0x2, 0x4, 0x80, 0x200000
SCRATCH = "/run/nova0-mounts"  # This directory has contents only in private namespaces.

_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442  # These numbers are the same on all supported architectures.
_FSOPEN, _FSCONFIG, _FSMOUNT = 430, 431, 432
_SET_FLAG, _SET_STRING, _CREATE = 0, 1, 6
AT_FDCWD, _AT_EMPTY_PATH, _AT_RECURSIVE = -100, 0x1000, 0x8000
_CLONE, _FROM_EMPTY_PATH, _TO_SYMLINKS, _ID_MAP, _DETACH = 0x1, 0x4, 0x10, 0x100000, 0x2
_RECURSIVE, _PRIVATE, _SLAVE = 0x4000, 0x40000, 0x80000
_libc = ctypes.CDLL(None, use_errno=True)


def call(name: str, *arguments: int | bytes | None) -> int:
    """Call a function of the C library."""
    result: int = getattr(_libc, name)(*(ctypes.c_long(one) if isinstance(one, int) else one for one in arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def unshare(kinds: int) -> None:
    call("unshare", kinds)


def join(namespace: int) -> None:
    """Enter the namespace that a file descriptor refers to."""
    call("setns", namespace, 0)


def enter_private_namespace() -> None:
    """Enter a mount namespace whose changes stay invisible to the host, with an empty SCRATCH directory."""
    unshare(NEW_MOUNTS)
    call("mount", None, b"/", None, _RECURSIVE | _SLAVE, None)
    os.makedirs(SCRATCH, exist_ok=True)
    call("mount", b"scratch", SCRATCH.encode(), b"tmpfs", 0, b"mode=755")


def clone(source: int, attributes: int = 0, user_namespace: int = 0, *, recursive: bool = True) -> int:
    """Return a detached copy of the mounts at a file descriptor, with the IDs of `user_namespace` if it is given."""
    flags = _AT_EMPTY_PATH | (_AT_RECURSIVE if recursive else 0)
    tree = call("syscall", _OPEN_TREE, source, b"", flags | _CLONE | os.O_CLOEXEC)
    settings = struct.pack("4Q", attributes | (_ID_MAP if user_namespace else 0), 0, _PRIVATE, user_namespace)
    call("syscall", _MOUNT_SETATTR, tree, b"", flags, settings, len(settings))
    return tree


def id_mapping(lines: str) -> int:
    """Return the descriptor of a user namespace for `clone`. Each line is ID_ON_DISK SHOWN_ID COUNT."""
    (is_ready, ready), (is_done, done) = os.pipe(), os.pipe()
    if not (pid := os.fork()):
        try:
            os.close(done)
            unshare(NEW_USERS)
            os.close(ready)
            os.read(is_done, 1)
        finally:
            os._exit(0)
    os.close(ready)
    os.read(is_ready, 1)
    for name in ("uid_map", "gid_map"):
        with open(f"/proc/{pid}/{name}", "w") as file:
            file.write(lines)
    namespace = os.open(f"/proc/{pid}/ns/user", os.O_RDONLY)
    for end in (done, is_done, is_ready):
        os.close(end)
    os.waitpid(pid, 0)
    return namespace


def remap(target: str, lines: str) -> None:
    """Replace a mount with one that has the ID mapping of `id_mapping`."""
    source, users = os.open(target, os.O_PATH), id_mapping(lines)
    tree = clone(source, user_namespace=users)
    os.close(source)
    os.close(users)
    unmount(target)
    attach(tree, target)


def attach(tree: int, target: str) -> None:
    """Mount the result of `clone`, and close it."""
    call("syscall", _MOVE_MOUNT, tree, b"", AT_FDCWD, os.fsencode(target), _FROM_EMPTY_PATH | _TO_SYMLINKS)
    os.close(tree)


def create(kind: str, options: dict[str, str | None]) -> int:
    """Return a descriptor of a new file system that is mounted nowhere. An option without a value is a flag."""
    context = call("syscall", _FSOPEN, kind.encode(), 0)
    try:
        for name, value in options.items():
            setting = (
                (_SET_FLAG, name.encode(), None) if value is None else (_SET_STRING, name.encode(), value.encode())
            )
            call("syscall", _FSCONFIG, context, *setting, 0)
        call("syscall", _FSCONFIG, context, _CREATE, None, None, 0)
        return call("syscall", _FSMOUNT, context, 0, 0)
    finally:
        os.close(context)


def flush(file: int) -> None:
    """Write the cached data of a descriptor's file system to its disk, including the pages of shared mappings."""
    call("syncfs", file)


def unmount(target: str, *, lazy: bool = False) -> None:
    call("umount2", os.fsencode(target), _DETACH if lazy else 0)
