"""A driver's contract for consoles, and a connected socket as one."""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod

import gevent
from gevent import socket

from nova0.objects.errors import DriverError
from nova0.objects.states import ConsoleKind
from nova0.relay import PIECE, End

TAKEN_WITHIN_S = 45.0  # while a piece waits for the guest, nobody sees that its viewer has gone


class GuestConsoles(ABC):
    """Both methods raise InstanceNotFound, DriverError."""

    @abstractmethod
    def kinds(self, uuid: str) -> list[ConsoleKind]:
        """Those that the guest has, whether it runs or not."""

    @abstractmethod
    def open(self, uuid: str, kind: ConsoleKind) -> End:
        """A new connection to a guest that runs or is paused: RFB without a password, or the bytes of its serial port,
        of which there is one connection at a time. It never ends in order: once the guest is gone, `recv` raises
        DriverError. Raises also NotRunning, NotSupported."""


class ConsoleSocket:
    """A connected socket as one end of `nova0.relay`, whose own end is an error: a console is never half closed."""

    def __init__(self, connection: socket.socket, ended: str, is_guests: bool = True) -> None:
        """`ended`: the message of that DriverError. A viewer may take its time to read, a guest not."""
        self._socket, self._ended = connection, ended
        self._within_s = TAKEN_WITHIN_S if is_guests else None

    def recv(self) -> bytes:
        with contextlib.suppress(OSError):
            if data := self._socket.recv(PIECE):
                return bytes(data)
        raise DriverError(self._ended)

    def send(self, data: bytes) -> None:
        try:
            with gevent.Timeout(self._within_s, DriverError("console: the server is not accepting console input")):
                self._socket.sendall(data)
        except OSError as error:
            raise DriverError(self._ended) from error

    def end(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self, error: BaseException | None = None) -> None:
        self._socket.close()


def ended(host: str, uuid: str) -> str:
    """Why a console ends from the guest's side."""
    return f"{host}: server {uuid} closed its console: it has stopped or moved"
