"""The UNIX sockets at which libvirt and QEMU meet a migration's streams."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from gevent import socket

from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt import guest_xml
from nova0.objects.errors import DriverError
from nova0.relay import SocketEnd

PIECE = 256 << 10


def relayed(connection: socket.socket, name: str) -> SocketEnd:
    """A connection as one end of `nova0.relay`, which raises DriverError."""
    return SocketEnd(connection, name, DriverError, PIECE)


def checked(path: Path) -> Path:
    """Raises DriverError where no socket can have that path, or no address of libvirt's can name it."""
    if not guest_xml.fits(path) or any(sign in str(path) for sign in " %&?#;"):
        raise DriverError(
            f"{path} is not a valid socket path for live migration: set a shorter state_path without special characters"
        )
    return path


def listen(path: Path, owner: Owner) -> socket.socket:
    """For that user alone; in a folder that only this process writes to. Raises OSError."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(checked(path)))
        path.chmod(0o600)
        os.chown(path, owner.uid, owner.gid)
        listener.listen(1)
    except BaseException:
        listener.close()
        raise
    return listener


def connect(path: Path, name: str, owner: Owner | None = None) -> SocketEnd:
    """With `owner` it lies in a guest's folder, where a QEMU that was broken into may have put a link to libvirt's own
    socket: then it must be a socket of that user's. Raises OSError."""
    descriptor = os.open(path, os.O_PATH | (os.O_NOFOLLOW if owner else 0))
    connection = socket.socket(socket.AF_UNIX)
    try:
        status = os.fstat(descriptor)
        if owner and not (stat.S_ISSOCK(status.st_mode) and status.st_uid == owner.uid):
            raise PermissionError(f"{path} is not a socket owned by the hypervisor's user")
        connection.connect(f"/proc/self/fd/{descriptor}")
    except BaseException:
        connection.close()
        raise
    finally:
        os.close(descriptor)
    return relayed(connection, name)
