"""A WebSocket (RFC 6455) as one end of `nova0.relay`: bytes in binary messages, both for servers and for clients.

A WebSocket has no half-close, so an empty message says that its sender has ended and the other may go on.
"""

from __future__ import annotations

import socket
from collections.abc import Callable

import gevent
from gevent.lock import RLock
from wsproto import ConnectionType, WSConnection
from wsproto.connection import Connection, ConnectionState
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Event,
    Ping,
    RejectConnection,
    RejectData,
    Request,
    TextMessage,
)
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import ProtocolError, generate_accept_token

from nova0.relay import PIECE, notice_death

GOODBYE_S = 2.0  # for the other side to take the reason and to say goodbye, too
STALLED_S = 600.0  # for a viewer of a console to take a piece
REASON_MOST_BYTES = 123  # RFC 6455, 5.5
REFUSAL_MOST_BYTES = 16384  # of the body of an answer that is no WebSocket


class Closed(ConnectionError):
    """The other side closed the WebSocket; the message is what it gave as the reason."""


class Refused(Exception):
    """The server opens no WebSocket there. `status` is that of its HTTP answer, `body` what it said."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(f"HTTP status {status}")
        self.status, self.body = status, body


class WebSocket:
    """One that is open. `receive`: up to so many bytes from `connection`, b"" at its end. Who opened the connection
    closes it; `close` only says goodbye."""

    def __init__(
        self, connection: socket.socket, receive: Callable[[int], bytes], protocol: Connection | WSConnection
    ) -> None:
        self._socket, self._receive, self._protocol = connection, receive, protocol
        self._in_turn = RLock()  # answers to pings are sent between pieces, not within
        self._is_within = False  # a piece was sent in part: nothing can follow
        self._is_amid = False  # the message that comes has begun
        self._is_closed = False
        notice_death(connection)

    def recv(self) -> bytes:
        """See relay.End. Raises Closed, OSError."""
        while True:
            event = self.next_event()
            if isinstance(event, BytesMessage):
                ends = not event.data and event.message_finished and not self._is_amid
                self._is_amid = not event.message_finished
                if event.data or ends:
                    return bytes(event.data)
            elif isinstance(event, Ping):
                self._say(event.response())
            elif isinstance(event, CloseConnection):
                raise Closed(event.reason or f"closed with code {int(event.code)}")
            elif isinstance(event, TextMessage):
                raise Closed("received a text message, but only binary messages are supported")

    def send(self, data: bytes) -> None:
        """See relay.End. Raises OSError."""
        self._say(BytesMessage(data))

    def end(self) -> None:
        self._say(BytesMessage(b""))

    def close(self, error: BaseException | None = None) -> None:
        """Say goodbye, with the reason where it is for an error, and wait a moment for the other side's."""
        if self._is_closed:
            return
        self._is_closed = True
        code, reason = CloseReason.NORMAL_CLOSURE, ""
        if isinstance(error, Exception):
            code, reason = CloseReason.INTERNAL_ERROR, str(error)
        elif error is not None:
            code, reason = CloseReason.GOING_AWAY, "nova0 is shutting down"
        reason = reason.encode()[:REASON_MOST_BYTES].decode(errors="ignore")
        try:
            with gevent.Timeout(GOODBYE_S, False):
                if not self._is_within:
                    self._say(CloseConnection(code, reason))
                while self._protocol.state is ConnectionState.LOCAL_CLOSING:
                    self.next_event()
        except OSError:
            pass  # it is gone: there is nobody to tell

    def next_event(self) -> Event:
        """What the other side says next. Raises OSError."""
        while True:
            gevent.sleep(0)  # a socket that always has more never waits
            for event in self._protocol.events():
                return event
            data = self._receive(PIECE)
            if not data:
                raise ConnectionResetError("the connection was lost")
            try:
                self._protocol.receive_data(data)
            except ProtocolError as error:
                raise ConnectionResetError(f"WebSocket protocol error: {error}") from error

    def _say(self, event: Event) -> None:
        with self._in_turn:
            try:
                data = self._protocol.send(event)
            except ProtocolError as error:
                raise ConnectionResetError(f"the WebSocket is closed: {error}") from error
            self._is_within = True
            self._socket.sendall(data)
            self._is_within = False


class ConsoleSocket(WebSocket):
    """As browsers' consoles use one: text is taken as its bytes, an empty message says nothing, and closing is the
    usual end."""

    def recv(self) -> bytes:
        while True:
            event = self.next_event()
            if isinstance(event, BytesMessage | TextMessage) and event.data:
                return event.data.encode() if isinstance(event.data, str) else bytes(event.data)
            if isinstance(event, Ping):
                self._say(event.response())
            elif isinstance(event, CloseConnection):
                raise Closed("the viewer disconnected")

    def send(self, data: bytes) -> None:
        with gevent.Timeout(STALLED_S, TimeoutError(f"the viewer has read nothing for {STALLED_S:g} s")):
            super().send(data)

    def end(self) -> None:
        """Raises OSError: a console is never half closed."""
        self._socket.shutdown(socket.SHUT_RDWR)

    def close(self, error: BaseException | None = None) -> None:
        super().close(None if isinstance(error, Closed) else error)


def headers_of_accepting(header: Callable[[str], str | None]) -> dict[str, str] | None:
    """Of the answer 101 to a request with these headers; None when it asks for no WebSocket that is spoken here."""
    key = header("Sec-WebSocket-Key")
    if (header("Upgrade") or "").lower() != "websocket" or header("Sec-WebSocket-Version") != "13" or not key:
        return None
    accepted = generate_accept_token(key.encode("latin-1")).decode()
    return {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Accept": accepted}


def accepted(connection: socket.socket, receive: Callable[[int], bytes]) -> WebSocket:
    """The server's end, once the answer 101 is sent."""
    return WebSocket(connection, receive, Connection(ConnectionType.SERVER))


def for_console(connection: socket.socket, receive: Callable[[int], bytes]) -> WebSocket:
    """As `accepted`."""
    return ConsoleSocket(connection, receive, Connection(ConnectionType.SERVER))


def connect(connection: socket.socket, host: str, path: str, headers: dict[str, str]) -> WebSocket:
    """The client's end, by a request over a connection to the server. Raises Refused, OSError."""
    made = WebSocket(connection, connection.recv, WSConnection(ConnectionType.CLIENT))
    made._say(Request(host=host, target=path, extra_headers=[(k.encode(), v.encode()) for k, v in headers.items()]))
    answer = made.next_event()
    if isinstance(answer, AcceptConnection):
        return made
    status, body = getattr(answer, "status_code", 0), b""
    more = isinstance(answer, RejectConnection) and answer.has_body
    while more and len(body) < REFUSAL_MOST_BYTES:
        event = made.next_event()
        more = isinstance(event, RejectData) and not event.body_finished
        body += event.data if isinstance(event, RejectData) else b""
    raise Refused(status, body)
