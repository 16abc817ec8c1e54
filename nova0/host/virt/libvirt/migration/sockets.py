"""The UNIX sockets at which libvirt and QEMU meet a migration's streams."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from gevent import socket

from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt import guest_xml
from nova0.objects.errors import DriverError

PIECE = 256 << 10


class SocketEnd:
    """A connection as one end of `nova0.relay`. Raises DriverError."""

    def __init__(self, connection: socket.socket, name: str) -> None:
        self._socket, self._name = connection, name

    def recv(self) -> bytes:
        try:
            return self._socket.recv(PIECE)
        except OSError as error:
            raise DriverError(f"{self._name}: {error}") from error

    def send(self, data: bytes) -> None:
        try:
            self._socket.sendall(data)
        except OSError as error:
            raise DriverError(f"{self._name}: {error}") from error

    def end(self) -> None:
        with suppress(OSError):  # it has ended already
            self._socket.shutdown(socket.SHUT_WR)

    def close(self, error: BaseException | None = None) -> None:
        self._socket.close()


def checked(path: Path) -> Path:
    """Raises DriverError where no socket can have that path, or no address of libvirt's can name it."""
    if not guest_xml.fits(path) or any(sign in str(path) for sign in " %&?#;"):
        raise DriverError(f"{path} can't be a socket of a live migration: set a shorter or plainer state_path")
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
            raise PermissionError(f"{path} is no socket of the hypervisor's user")
        connection.connect(f"/proc/self/fd/{descriptor}")
    except BaseException:
        connection.close()
        raise
    finally:
        os.close(descriptor)
    return SocketEnd(connection, name)
