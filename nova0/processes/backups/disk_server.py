"""Serves a disk in a repository on a UNIX socket, as a read-only NBD export."""

from __future__ import annotations

import os
import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from nova0.controller.data_files import staging
from nova0.host.volumes.relay import nbd
from nova0.repository.blob_reader import BlobReader
from nova0.system.failure import Failure

MAX_CONNECTIONS, SEND_BUFFER_BYTES = 16, 4 << 20
_READ_ONLY = 0b11  # These flags say that the export has flags, and that it is read-only.
_CONTEXT_ID, _DATA, _BLOCK_STATUS, _HOLE_OF_ZEROS = 0, 1, 5, 0b11


class DiskServer:
    """Serves until `close`. If the repository cannot be read, it stores the cause in `error`, and closes itself."""

    def __init__(self, reader: BlobReader, path: Path, on_read: Callable[[int], None] = lambda _: None) -> None:
        self._reader, self._on_read = reader, on_read
        self.error: Failure | OSError | None = None
        self._listener, self._connections = socket.socket(socket.AF_UNIX), set[socket.socket]()
        with staging.short_name(path) as name:
            self._listener.bind(name)
            os.chmod(name, 0o666)  # noqa: S103 - The directory is private, and qemu-img runs as another user.
        self._listener.listen()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        for one in (self._listener, *self._connections):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                if len(self._connections) >= MAX_CONNECTIONS:
                    connection.close()
                    continue
                self._connections.add(connection)
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        size, peer = self._reader.size, nbd.Peer(connection.recv, connection.sendall)
        information = struct.pack(">HQH", 0, size, _READ_ONLY), struct.pack(">HIII", 3, 1, 4096, nbd.MAX_PAYLOAD)
        with connection, suppress(OSError, RuntimeError):  # The peer has left, or the threads that read have ended.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
            nbd.accept(peer, nbd.Session(information, (struct.pack(">I", _CONTEXT_ID) + b"base:allocation",)))
            while self.error is None:
                magic, _, command, cookie, offset, length = nbd.REQUEST.unpack(peer.read(nbd.REQUEST.size))
                if magic != nbd.REQUEST_MAGIC or command not in (nbd.READ, nbd.BLOCK_STATUS):
                    break
                if not 0 < length <= size - offset or (command == nbd.READ and length > nbd.MAX_PAYLOAD):
                    peer.send(nbd.failure(cookie))
                elif command == nbd.READ:
                    self._read(peer, cookie, offset, length)
                else:
                    is_stored, end = self._reader.run_at(offset)
                    status = _CONTEXT_ID, min(length, end - offset), 0 if is_stored else _HOLE_OF_ZEROS
                    peer.send(_header(_BLOCK_STATUS, cookie, 12) + struct.pack(">III", *status))
        self._connections.discard(connection)
        self._reader.forget()

    def _read(self, peer: nbd.Peer, cookie: int, offset: int, length: int) -> None:
        try:
            pieces = list(self._reader.read(offset, length))
        except (Failure, OSError) as error:
            self.error = error
            self.close()
            return
        peer.send(_header(_DATA, cookie, 8 + length) + struct.pack(">Q", offset))
        for piece in pieces:
            peer.send(piece)  # type: ignore[arg-type]
        self._on_read(length)


def _header(kind: int, cookie: int, length: int) -> bytes:
    return nbd.CHUNK.pack(nbd.CHUNK_MAGIC, nbd.CHUNK_DONE, kind, cookie, length)
