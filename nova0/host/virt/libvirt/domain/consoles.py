"""Into a running domain: its screen by the UNIX socket in its folder, its serial port by QEMU's pseudo-terminal.

Both are reached without libvirt, whose few workers a viewer must not hold. Both names are within reach of a QEMU that
its guest broke out of, so only what belongs to the hypervisor's user is opened, and no link is followed.
"""

from __future__ import annotations

import contextlib
import os
import posix
import re
import stat
import termios
import tty
import xml.etree.ElementTree as ET
from collections.abc import Callable
from pathlib import Path
from typing import Any

from gevent import socket

from nova0.host.virt.consoles import ConsoleSocket, GuestConsoles, ended
from nova0.host.virt.libvirt.tap_grip import process_of
from nova0.objects.errors import DriverError, NotRunning, NotSupported
from nova0.objects.states import ConsoleKind
from nova0.relay import PIECE, End
from nova0.system import threads

CONNECT_S = 5.0
_DEVICES = {ConsoleKind.VNC: "devices/graphics[@type='vnc']", ConsoleKind.SERIAL: "devices/serial[@type='pty']"}
_TERMINAL = re.compile(r"/dev/pts/[0-9]{1,9}")


class DomainConsoles(GuestConsoles):
    """`on_guest`: the driver's. `uid`: whom QEMU runs as."""

    def __init__(self, host: str, on_guest: Callable[[str, str, Callable[[Any], Any]], Any], uid: int) -> None:
        self._host, self._on_guest, self._uid = host, on_guest, uid

    def kinds(self, uuid: str) -> list[ConsoleKind]:
        domain = self._domain(uuid)
        return [kind for kind, path in _DEVICES.items() if domain.find(path) is not None]

    def open(self, uuid: str, kind: ConsoleKind) -> End:
        domain = self._domain(uuid)
        device = domain.find(_DEVICES[kind])
        if device is None:
            raise NotSupported(f"{self._host}: server {uuid} has no {kind} console")
        if domain.get("id") is None:
            raise NotRunning(f"{self._host}: server {uuid} is not running: start it first")
        try:
            if kind is ConsoleKind.VNC:
                return ConsoleSocket(self._screen(uuid, device.get("socket")), ended(self._host, uuid))
            return self._serial(uuid, device)
        except (OSError, termios.error) as error:
            remedy = "nova0 must run as root there" if isinstance(error, PermissionError) else "reboot it with --hard"
            raise DriverError(
                f"{self._host}: cannot open the {kind} console of server {uuid}: {error}: {remedy}"
            ) from error

    def _domain(self, uuid: str) -> ET.Element:
        text = self._on_guest("listing the consoles of", uuid, lambda domain: domain.XMLDesc())
        return ET.fromstring(text)  # noqa: S314  libvirt's own answer

    def _screen(self, uuid: str, path: str | None) -> socket.socket:
        if path is not None:
            return connect(path, self._uid)
        # One of an earlier version, on TCP until its next start: libvirt hands QEMU one of a pair of sockets.
        descriptor = self._on_guest("opening the VNC console of", uuid, lambda domain: domain.openGraphicsFD(0))
        os.set_inheritable(descriptor, False)
        return socket.socket(fileno=descriptor)

    def _serial(self, uuid: str, device: ET.Element) -> End:
        path = "".join(source.get("path", "") for source in device.iterfind("source"))
        line = Terminal(path, self._uid, ended(self._host, uuid))
        try:
            if not threads.offload(_is_guests, path, uuid, self._uid):  # while it is open, nobody else gets its number
                raise NotRunning(ended(self._host, uuid))
        except BaseException:
            line.close()
            raise
        return line


def _is_guests(terminal: str, uuid: str, uid: int) -> bool:
    """Whether that guest's QEMU holds the terminal's other side. One that it has let go of may be another's by now."""
    line = f"\ntty-index:\t{Path(terminal).name}\n"
    with contextlib.suppress(OSError):  # it has ended
        for path in Path(f"/proc/{process_of(uuid, uid)}/fdinfo").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if line in path.read_text():
                    return True
    return False


def connect(path: str, uid: int) -> socket.socket:
    """To a UNIX socket of that user. Raises OSError."""
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    with contextlib.ExitStack() as unless_connected:
        try:
            status = os.fstat(descriptor)
            if not stat.S_ISSOCK(status.st_mode) or status.st_uid != uid:
                raise OSError(f"{path} is not a socket owned by the hypervisor's user")
            connection = unless_connected.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
            connection.settimeout(CONNECT_S)
            connection.connect(f"/proc/self/fd/{descriptor}")
            connection.settimeout(None)
        finally:
            posix.close(descriptor)
        unless_connected.pop_all()
        return connection


class Terminal:
    """A pseudo-terminal of that user as one end of `nova0.relay`. Closed only when nobody waits in it any more."""

    def __init__(self, path: str, uid: int, why_ended: str) -> None:
        """Raises OSError, termios.error."""
        if not _TERMINAL.fullmatch(path):
            raise OSError(f"{path!r:.80} is not a pseudo-terminal")
        self._ended = why_ended
        self._descriptor = os.open(path, os.O_RDWR | os.O_NOCTTY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            if os.fstat(self._descriptor).st_uid != uid:
                raise OSError(f"{path} is not a terminal owned by the hypervisor's user")
            tty.setraw(self._descriptor, termios.TCSANOW)
        except BaseException:
            self.close()
            raise

    def recv(self) -> bytes:
        with contextlib.suppress(OSError):
            while True:
                socket.wait_read(self._descriptor)
                with contextlib.suppress(BlockingIOError):
                    if data := os.read(self._descriptor, PIECE):
                        return data
                    break
        raise DriverError(self._ended)

    def send(self, data: bytes) -> None:
        try:
            while data:
                socket.wait_write(self._descriptor)
                with contextlib.suppress(BlockingIOError):
                    data = data[os.write(self._descriptor, data) :]
        except OSError as error:
            raise DriverError(self._ended) from error

    def end(self) -> None:
        """A serial line has no way to say so."""

    def close(self, error: BaseException | None = None) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)
