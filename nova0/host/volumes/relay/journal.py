"""Keeps the writes that a guest has seen acknowledged and that the volume's host has not yet flushed.

The journal is a file in shared memory. It outlives a killed relay, and disappears with the guest when the host reboots.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator

from nova0.host.volumes.relay import nbd

MAX_BYTES = 32 * 1024**2
IDENTITY_BYTES = 32
_RANGE = struct.Struct("=QQ")  # The entries are the NBD requests between these two offsets of the file.
_START = IDENTITY_BYTES + _RANGE.size


class Journal:
    """Each change becomes valid with one final write of the header. The caller owns the descriptor."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor
        header = os.pread(descriptor, _START, 0).ljust(_START, b"\0")
        self.identity = header[:IDENTITY_BYTES]
        self._head: int
        self._tail: int
        self._head, self._tail = (max(one, _START) for one in _RANGE.unpack_from(header, IDENTITY_BYTES))
        self.position = self._tail - self._head  # This counts appended bytes, and never decreases.

    def __bool__(self) -> bool:
        return self._head != self._tail

    def assign(self, identity: bytes, *, keep_entries: bool) -> None:
        """Record which connection the entries belong to. Raises OSError."""
        if not keep_entries:
            self._head = self._tail = _START
        self._write(identity + _RANGE.pack(self._head, self._tail), 0)
        self.identity = identity

    def append(self, request: bytes | bytearray) -> bool:
        """Add a request, and return False if the journal or the shared memory has no space for it."""
        tail = self._tail + len(request)
        if tail > MAX_BYTES:
            return False
        try:
            self._write(request, self._tail)
            self._write(_RANGE.pack(self._head, tail), IDENTITY_BYTES)
        except OSError:
            return False
        self._tail = tail
        self.position += len(request)
        return True

    def discard_before(self, position: int) -> None:
        """Drop the entries that were appended before the journal had this `position`."""
        head = self._tail - (self.position - position)
        if head > self._head:
            self._head, self._tail = (head, self._tail) if head < self._tail else (_START, _START)
            self._write(_RANGE.pack(self._head, self._tail), IDENTITY_BYTES)

    def release_memory(self) -> None:
        """Free the pages after the last entry."""
        os.ftruncate(self._file, self._tail)

    def entries(self) -> Iterator[bytes]:
        """Yield the requests, oldest first."""
        offset = self._head
        while offset < self._tail:
            _, _, command, _, _, length = nbd.REQUEST.unpack(os.pread(self._file, nbd.REQUEST.size, offset))
            size = nbd.REQUEST.size + (length if command == nbd.WRITE else 0)
            yield os.pread(self._file, size, offset)
            offset += size

    def _write(self, data: bytes | bytearray, offset: int) -> None:
        if os.pwrite(self._file, data, offset) != len(data):
            raise OSError("the shared memory is full")
