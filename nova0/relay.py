"""Bytes both ways between two ends, whatever they are: a stream of the mesh, a TCP connection, a WebSocket, a terminal.

Nothing is kept in between: an end that reads nothing holds the other one back.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from io import BufferedIOBase
from typing import Protocol

import gevent

PIECE = 64 * 1024
SILENT_S = 60.0  # once one side has ended
LAST_S = 1.0  # for what a side said before it took no more


class End(Protocol):
    """One side. `Stream` of the mesh is one as it is."""

    def recv(self) -> bytes:
        """Some bytes, at least one; b"" when this side has ended. Raises what broke it."""

    def send(self, data: bytes, /) -> None:
        """Waits while this side does not read."""

    def end(self) -> None:
        """Nothing more will be sent; this side may go on."""

    def close(self, error: BaseException | None = None) -> None:
        """Now, whatever is under way; `error` is told where this side can be told. Doing it twice is doing it once."""


def relay(one: End, other: End, idle_s: float | None = None) -> None:
    """Until both sides have ended; both are closed then. Raises what broke one of them, after the other was given all
    that came before and told why; TimeoutError when for `idle_s` (once one has ended: SILENT_S) nothing was said."""
    ways = [_Way(one, other), _Way(other, one)]
    for way in ways:
        way.start()
    try:
        while going := [way for way in ways if not way.ready()]:
            error, before = ways[0].error or ways[1].error, ways[0].moved + ways[1].moved
            within_s = idle_s and min(idle_s, SILENT_S) if len(going) == 1 else idle_s
            ended = gevent.wait(going, timeout=LAST_S if error else within_s, count=1)
            if any(way.is_source_broken for way in ended):
                break
            if not ended and ways[0].moved + ways[1].moved == before:
                raise error or TimeoutError(f"the connection was idle for {within_s:g} s")
        if error := ways[0].error or ways[1].error:
            raise error
    except BaseException as why:
        gevent.killall(ways)
        one.close(why)
        other.close(why)
        raise
    one.close()
    other.close()


class _Way(gevent.Greenlet):
    """From one end to the other."""

    def __init__(self, source: End, target: End) -> None:
        super().__init__()
        self._source, self._target = source, target
        self.moved = 0  # pieces
        self.error: Exception | None = None
        self.is_source_broken = False

    def _run(self) -> None:
        while True:
            try:
                piece = self._source.recv()
            except Exception as error:  # noqa: BLE001 - whatever breaks an end ends the relay, which raises it
                self.error, self.is_source_broken = error, True
                return
            try:
                if not piece:
                    self._target.end()
                    return
                self._target.send(piece)
            except Exception as error:  # noqa: BLE001
                self.error = error
                return
            self.moved += 1


def notice_death(connection: socket.socket) -> None:
    """Have the kernel ask a silent peer every few seconds whether it is there, and send small pieces at once."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)


class SocketEnd:
    """A connected socket as an `End`. Its failures are raised as `error`, with `name` before their words. `piece`:
    the most bytes that one `recv` gives."""

    def __init__(
        self, connection: socket.socket, name: str, error: Callable[[str], Exception], piece: int = PIECE
    ) -> None:
        self._socket, self._name, self._error, self._piece = connection, name, error, piece

    def recv(self) -> bytes:
        try:
            return self._socket.recv(self._piece)
        except OSError as error:
            raise self._error(f"{self._name}: the connection broke: {error}") from error

    def send(self, data: bytes) -> None:
        try:
            self._socket.sendall(data)
        except OSError as error:
            raise self._error(f"{self._name}: the peer closed the connection: {error}") from error

    def end(self) -> None:
        with suppress(OSError):  # it has ended already
            self._socket.shutdown(socket.SHUT_WR)

    def close(self, error: BaseException | None = None) -> None:
        self._socket.close()


class BufferedEnd:
    """Wraps an end that was already read from. It returns `head` first, and then reads through `reader`."""

    def __init__(self, end: End, reader: BufferedIOBase, head: bytes = b"") -> None:
        self.send, self.end, self.close = end.send, end.end, end.close
        self._reader, self._head = reader, head

    def recv(self) -> bytes:
        head, self._head = self._head, b""
        return head or self._reader.read1(PIECE)
