"""Connects a relay to its storage daemon and replays the journal. Everything here blocks and raises OSError."""

from __future__ import annotations

import contextlib
import socket
import ssl
from typing import NamedTuple

from nova0.host.volumes.relay import nbd
from nova0.host.volumes.relay.channel import Channel, TlsChannel
from nova0.host.volumes.relay.journal import Journal

CONNECT_TIMEOUT_S, HANDSHAKE_TIMEOUT_S = 5.0, 15.0
REPLAY_DEPTH = 16


class Upstream(NamedTuple):
    """`names` are the exports to try, in order. `local_socket` exists only while no other host has an export."""

    names: list[str]
    address: str
    port: int
    server_name: str
    local_socket: str | None
    context: ssl.SSLContext

    def connect(self, journal: Journal) -> tuple[Channel, nbd.Session]:
        """Return a connection on which the volume has all writes of the journal."""
        with contextlib.ExitStack() as stack:
            local = self._local()
            connection = stack.enter_context(local or self._remote())
            connection.settimeout(HANDSHAKE_TIMEOUT_S)
            channel = Channel(connection)
            nbd.begin(channel.peer(), tls=local is None)
            if local is None:
                channel = TlsChannel(connection, self.context, self.server_name)
            session = nbd.open_export(channel.peer(), self.names)
            connection.settimeout(None)  # After a timeout, the abandoned writes could overwrite later ones.
            _replay(channel.peer(), journal)
            connection.setblocking(False)
            stack.pop_all()
        return channel, session

    def _local(self) -> socket.socket | None:
        if self.local_socket is None:
            return None
        connection = socket.socket(socket.AF_UNIX)
        if connection.connect_ex(self.local_socket):
            connection.close()
            return None
        return connection

    def _remote(self) -> socket.socket:
        connection = socket.create_connection((self.address, self.port), CONNECT_TIMEOUT_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        return connection


def _replay(server: nbd.Peer, journal: Journal) -> None:
    """Repeat the journal's writes. A server may reorder concurrent requests, so overlapping ones are sent in turn."""
    ranges: list[tuple[int, int]] = []
    for request in journal.entries():
        magic, flags, command, _, offset, length = nbd.REQUEST.unpack_from(request)
        if len(ranges) == REPLAY_DEPTH or any(start < offset + length and offset < end for start, end in ranges):
            _await_replies(server, len(ranges))
            ranges.clear()
        server.send(nbd.REQUEST.pack(magic, flags, command, len(ranges), offset, length) + request[nbd.REQUEST.size :])
        ranges.append((offset, offset + length))
    _await_replies(server, len(ranges))


def _await_replies(server: nbd.Peer, count: int) -> None:
    has_failed = False
    while count:
        header = server.read(nbd.SIMPLE_REPLY.size)
        if nbd.SIMPLE_REPLY.unpack(header)[0] != nbd.SIMPLE_MAGIC:
            header += server.read(nbd.CHUNK.size - len(header))
        _, size, is_last, is_error = nbd.reply_header(header, 0)
        server.read(size - len(header))
        count -= is_last
        has_failed |= is_error
    if has_failed:
        raise OSError("the volume's host failed a replayed write")
