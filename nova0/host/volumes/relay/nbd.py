"""Defines the part of the NBD protocol that QEMU uses, and implements both sides of its blocking handshake."""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import NamedTuple

CACHED_SUFFIX = "-cached"  # An export with this suffix acknowledges writes before they are flushed.
MAX_PAYLOAD = 32 * 1024**2
MAX_OPTION = 8192
MAX_OPTIONS = 32

REQUEST = struct.Struct(">IHHQQI")  # magic, flags, command, cookie, offset, length
SIMPLE_REPLY = struct.Struct(">IIQ")  # magic, error, cookie
CHUNK = struct.Struct(">IHHQI")  # magic, flags, type, cookie, length
COOKIE, COOKIE_OFFSET = struct.Struct(">Q"), 8  # All three messages have their cookie at this offset.
REQUEST_MAGIC, SIMPLE_MAGIC, CHUNK_MAGIC = 0x25609513, 0x67446698, 0x668E33EF
READ, WRITE, DISCONNECT, FLUSH, TRIM, CACHE, WRITE_ZEROES, BLOCK_STATUS = range(8)
MODIFYING = frozenset((WRITE, TRIM, WRITE_ZEROES))
CHUNK_DONE, CHUNK_ERROR = 1, 1 << 15
EIO = 5

_GREETING = b"NBDMAGICIHAVEOPT"
_FIXED_NEWSTYLE = 1
_OPTION, _OPTION_MAGIC = struct.Struct(">8sII"), b"IHAVEOPT"
_ANSWER, _ANSWER_MAGIC = struct.Struct(">QIII"), 0x3E889045565A9
_STARTTLS, _GO, _STRUCTURED_REPLY, _SET_META_CONTEXT = 5, 7, 8, 10
_ACK, _INFO, _META_CONTEXT, _ERROR = 1, 3, 4, 1 << 31
_UNSUPPORTED, _UNKNOWN = _ERROR + 1, _ERROR + 6
_BLOCK_SIZE = 3
_ALLOCATION = b"base:allocation"


class ProtocolError(ConnectionError):
    """The peer has violated the protocol or refused the session."""


class Session(NamedTuple):
    """Holds a server's description of its export, which the relay repeats to its own clients."""

    information: tuple[bytes, ...]
    contexts: tuple[bytes, ...]


class Peer(NamedTuple):
    """Provides blocking I/O with the semantics of the socket methods `recv` and `sendall`."""

    receive: Callable[[int], bytes]
    send: Callable[[bytes], object]

    def read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (part := self.receive(size - len(data))):
                raise ConnectionResetError("the peer closed the connection")
            data += part
        return data


def failure(cookie: int) -> bytes:
    """Return a reply that fails a request with EIO."""
    return CHUNK.pack(CHUNK_MAGIC, CHUNK_DONE, CHUNK_ERROR + 1, cookie, 6) + struct.pack(">IH", EIO, 0)


def reply_header(data: bytes | bytearray, start: int) -> tuple[int, int, bool, bool]:
    """Return the cookie and size of the reply at `start`, whether it ends its request, and whether it is an error.

    `data` must have the 16 bytes of a simple reply, or the 20 bytes of a chunk's header."""
    magic, error, cookie = SIMPLE_REPLY.unpack_from(data, start)
    if magic == SIMPLE_MAGIC:
        return cookie, SIMPLE_REPLY.size, True, error != 0
    magic, flags, kind, cookie, length = CHUNK.unpack_from(data, start)
    if magic != CHUNK_MAGIC or length > MAX_PAYLOAD + MAX_OPTION:
        raise ProtocolError("the server sent an invalid reply")
    return cookie, CHUNK.size + length, flags & CHUNK_DONE != 0, kind >= CHUNK_ERROR


def begin(server: Peer, *, tls: bool) -> None:
    """Start a client's handshake. With `tls`, the caller must run the TLS handshake next."""
    if server.read(len(_GREETING) + 2)[:-2] != _GREETING:
        raise ProtocolError("the peer is not an NBD server")
    server.send(struct.pack(">I", _FIXED_NEWSTYLE))
    if tls and _request(server, _STARTTLS) is None:
        raise ProtocolError("the server refused TLS")


def open_export(server: Peer, names: Sequence[str]) -> Session:
    """Finish a client's handshake with the first of these exports that the server has."""
    if _request(server, _STRUCTURED_REPLY) is None:
        raise ProtocolError("the server refused structured replies")
    for name in map(str.encode, names):
        contexts = _request(server, _SET_META_CONTEXT, _string(name) + struct.pack(">I", 1) + _string(_ALLOCATION))
        if contexts and (information := _request(server, _GO, _string(name) + struct.pack(">HH", 1, _BLOCK_SIZE))):
            return Session(information, contexts)
    raise ProtocolError("the server does not have the export")


def read(server: Peer, offset: int, length: int) -> bytes:
    """Return a range of the export, from a server that answers with one chunk. Raise ConnectionError."""
    _ask(server, READ, offset, length, 8 + length)
    server.read(8)
    return server.read(length)


def hole_at(server: Peer, offset: int, max_length: int) -> int:
    """Return the bytes from `offset` that the export does not store, from a server that answers with one extent."""
    _ask(server, BLOCK_STATUS, offset, max_length, 12)
    _, length, flags = struct.unpack(">III", server.read(12))
    return min(length, max_length) if flags & 1 else 0


def _ask(server: Peer, command: int, offset: int, length: int, expected_bytes: int) -> None:
    server.send(REQUEST.pack(REQUEST_MAGIC, 0, command, 0, offset, length))
    _, _, kind, _, size = CHUNK.unpack(server.read(CHUNK.size))
    if kind >= CHUNK_ERROR or size != expected_bytes:
        raise ProtocolError("the server refused a request")


def accept(client: Peer, session: Session) -> None:
    """Run a server's handshake for the unnamed export. The client must negotiate structured replies, as QEMU does."""
    client.send(_GREETING + struct.pack(">H", _FIXED_NEWSTYLE))
    client.read(4)
    is_structured = False
    for _ in range(MAX_OPTIONS):
        magic, option, length = _OPTION.unpack(client.read(_OPTION.size))
        if magic != _OPTION_MAGIC or length > MAX_OPTION:
            break
        data = client.read(length)
        if option == _STRUCTURED_REPLY:
            is_structured, answers = True, [(_ACK, b"")]
        elif option not in (_SET_META_CONTEXT, _GO) or not is_structured:
            answers = [(_UNSUPPORTED, b"")]
        elif not data.startswith(_string(b"")):
            answers = [(_UNKNOWN, b"")]
        elif option == _SET_META_CONTEXT:
            answers = [*((_META_CONTEXT, one) for one in session.contexts if _string(_ALLOCATION) in data), (_ACK, b"")]
        else:
            answers = [*((_INFO, one) for one in session.information), (_ACK, b"")]
        client.send(b"".join(_ANSWER.pack(_ANSWER_MAGIC, option, kind, len(body)) + body for kind, body in answers))
        if option == _GO and answers[-1][0] == _ACK:
            return
    raise ProtocolError("the client sent an invalid handshake")


def _request(server: Peer, option: int, data: bytes = b"") -> tuple[bytes, ...] | None:
    """Send an option, and return the payloads that precede its acknowledgement, or None if the server refuses it."""
    server.send(_OPTION.pack(_OPTION_MAGIC, option, len(data)) + data)
    payloads: list[bytes] = []
    for _ in range(MAX_OPTIONS):
        magic, answered, kind, length = _ANSWER.unpack(server.read(_ANSWER.size))
        if (magic, answered) != (_ANSWER_MAGIC, option) or length > MAX_OPTION:
            break
        payload = server.read(length)
        if kind == _ACK or kind & _ERROR:
            return tuple(payloads) if kind == _ACK else None
        payloads.append(payload)
    raise ProtocolError("the server sent an invalid handshake")


def _string(text: bytes) -> bytes:
    return struct.pack(">I", len(text)) + text
