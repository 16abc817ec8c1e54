"""Buffers a socket for the relay's event loop, with or without TLS."""

from __future__ import annotations

import socket
import ssl
from collections import deque

from nova0.host.volumes.relay import nbd

BUFFER_BYTES = 256 * 1024
ENCRYPT_BYTES = 128 * 1024
MAX_IDLE_BUFFER_BYTES = 8 * 1024**2


class Channel:
    """`buffer[start:end]` is the unparsed input. All methods raise OSError when the connection fails."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.start = self.end = 0
        self._allocate(2 * BUFFER_BYTES)
        self.unsent: deque[bytes | bytearray | memoryview] = deque()

    def peer(self) -> nbd.Peer:
        """Return blocking I/O for use before the event loop takes over the socket."""
        return nbd.Peer(self.socket.recv, self.socket.sendall)

    def receive(self) -> None:
        """Append the available input to the buffer."""
        count = self._receive_into(self._space())
        self.end += count

    def send(self, data: bytes | bytearray) -> None:
        """Send as much as the socket accepts, and queue the rest for `send_queued`."""
        self.unsent.append(data)
        if len(self.unsent) == 1:
            self.send_queued()

    def send_queued(self) -> None:
        """Continue to send the queued output."""
        while self.unsent:
            data = self.unsent[0]
            try:
                sent = self.socket.send(data)
            except BlockingIOError:
                return
            if sent < len(data):
                self.unsent[0] = memoryview(data)[sent:]
                return
            self.unsent.popleft()

    def _receive_into(self, space: memoryview) -> int:
        try:
            if count := self.socket.recv_into(space):
                return count
        except BlockingIOError:
            return 0
        raise ConnectionResetError("the peer closed the connection")

    def _space(self) -> memoryview:
        """Return at least BUFFER_BYTES of free buffer space."""
        if self.start == self.end:
            self.start = self.end = 0
            if len(self.buffer) > MAX_IDLE_BUFFER_BYTES:
                self._allocate(2 * BUFFER_BYTES)
            return self._view
        if len(self.buffer) - self.end < BUFFER_BYTES:
            rest = self._view[self.start : self.end]
            if len(self.buffer) < 2 * len(rest) + BUFFER_BYTES:
                self._allocate(3 * len(rest) + 2 * BUFFER_BYTES)
            self._view[: len(rest)] = rest
            self.start, self.end = 0, len(rest)
        return self._view[self.end :]

    def _allocate(self, size: int) -> None:
        self.buffer = bytearray(size)
        self._view = memoryview(self.buffer)


class TlsChannel(Channel):
    """Encrypts in memory, so that one system call transfers many TLS records. The constructor runs the handshake."""

    def __init__(self, connection: socket.socket, context: ssl.SSLContext, server_name: str) -> None:
        super().__init__(connection)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._ciphertext = memoryview(bytearray(BUFFER_BYTES))
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)
        while True:
            try:
                self._tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                self._exchange()

    def peer(self) -> nbd.Peer:
        def receive(size: int) -> bytes:
            while True:
                try:
                    return self._tls.read(size)
                except ssl.SSLWantReadError:
                    self._exchange()

        return nbd.Peer(receive, lambda data: self.socket.sendall(self._encrypt(data)))

    def receive(self) -> None:
        self._incoming.write(self._ciphertext[: self._receive_into(self._ciphertext)])
        while self._incoming.pending:  # Each read returns a whole record, because the space exceeds its size.
            try:
                count: int = self._tls.read(BUFFER_BYTES, self._space())  # type: ignore[assignment, arg-type]
            except ssl.SSLWantReadError:
                return
            if not count:
                raise ConnectionResetError("the peer closed the TLS session")
            self.end += count

    def send(self, data: bytes | bytearray) -> None:
        """Encrypt large data in parts, so that the peer can decrypt one part while the next is encrypted."""
        if len(data) <= ENCRYPT_BYTES:
            super().send(self._encrypt(data))
            return
        for offset in range(0, len(data), ENCRYPT_BYTES):
            super().send(self._encrypt(memoryview(data)[offset : offset + ENCRYPT_BYTES]))

    def _encrypt(self, data: bytes | bytearray | memoryview) -> bytes:
        self._tls.write(data)
        return self._outgoing.read()

    def _exchange(self) -> None:
        """Send the pending output, and wait for more input."""
        if self._outgoing.pending:
            self.socket.sendall(self._outgoing.read())
        self._incoming.write(self._ciphertext[: self._receive_into(self._ciphertext)])
