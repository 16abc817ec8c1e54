"""Coordinates the helper processes of all containers that mount one volume. It imports only the standard library.

The locks are bytes of one file, which therefore never has to be removed. Each belongs to an open file, so a child
process inherits it, and it ends with the last process that has that file.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import struct

FILE = "/run/nova0-volumes.lock"
# A helper holds TURN while it mounts, and shares USERS until it has unmounted. The disk server holds SERVER.
TURN, USERS, SERVER = range(3)
_RANGE = struct.Struct("hhqqi4x")  # This is struct flock.


def key_of(socket: str) -> str:
    """Return the name of a volume on this machine. Its containers have the socket of one connector in common."""
    return hashlib.sha256(os.fsencode(socket)).hexdigest()[:32]


def take(key: str, which: int, *, waits: bool = True) -> int | None:
    """Return a descriptor that holds a lock, or None if the lock is taken and the caller does not wait."""
    file = os.open(FILE, os.O_RDWR | os.O_CREAT, 0o600)
    wanted = _range(key, which, fcntl.F_RDLCK if which == USERS else fcntl.F_WRLCK)
    try:
        fcntl.fcntl(file, fcntl.F_OFD_SETLKW if waits else fcntl.F_OFD_SETLK, wanted)
    except BlockingIOError:
        os.close(file)
        return None
    return file


def wait_for(key: str, which: int) -> int:
    """Return a descriptor that holds a lock, as soon as the lock is free."""
    file = take(key, which)
    assert file is not None
    return file


def is_taken(key: str, which: int) -> bool:
    with open(FILE, "rb") as file:
        found = fcntl.fcntl(file, fcntl.F_OFD_GETLK, _range(key, which, fcntl.F_WRLCK))
    return bool(_RANGE.unpack(found)[0] != fcntl.F_UNLCK)


def _range(key: str, which: int, kind: int) -> bytes:
    return _RANGE.pack(kind, os.SEEK_SET, int(key[:15], 16) * 4 + which, 1, 0)
