"""Forwards guests' NBD requests to a storage daemon, and hides the daemon's restarts without losing a write.

A write is acknowledged to the guest only when it is in the journal or flushed. An entry leaves the journal only when a
flush has succeeded that was sent after the entry's own reply had arrived. A new connection first replays the journal.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial

from nova0.host.volumes.relay import nbd
from nova0.host.volumes.relay.channel import Channel
from nova0.host.volumes.relay.journal import Journal
from nova0.host.volumes.relay.upstream import Upstream

FLUSH_INTERVAL_S = 1.0
IDLE_CHECKS = 30  # After this many intervals without a write, the journal frees its memory and the checks stop.
RECONNECT_PAUSE_S = (0.02, 1.0)  # These are the first and the longest pause between attempts.
HANDSHAKE_TIMEOUT_S = 60.0
MAX_CLIENTS = 16
MAX_OUTSTANDING = 64  # QEMU has at most 16 unanswered requests on a connection.
MAX_REPLY_BYTES = 2 * nbd.MAX_PAYLOAD


class Client(Channel):
    outstanding = 0


class Request:
    """`message` has the relay's cookie, and `cookie` is the client's. The relay's own flushes have no client."""

    __slots__ = ("client", "command", "cookie", "covers", "has_failed", "message", "position", "reply")

    def __init__(self, client: Client | None, cookie: int, command: int, message: bytearray) -> None:
        self.client, self.cookie, self.command, self.message = client, cookie, command, message
        self.reply: bytearray | None = None
        self.has_failed = False
        self.position = 0  # A flush covers the journal up to this position, and the held writes in `covers`.
        self.covers: list[Request] | None = None


class Forwarder:
    """One thread runs the event loop. Handshakes block, so they run in other threads, which report through `call`."""

    def __init__(self, listener: socket.socket, upstream: Upstream, journal: Journal, reconnect_delay_s: float) -> None:
        """Connect to the storage daemon. Raises OSError."""
        self._listener, self._upstream, self._journal = listener, upstream, journal
        self._reconnect_delay_s = reconnect_delay_s
        self._poll = select.poll()
        self._clients: dict[int, Client] = {}
        self._client_slots = threading.Semaphore(MAX_CLIENTS)
        self._pending: dict[int, Request] = {}  # These requests await the daemon's reply, by the relay's cookie.
        self._held: list[Request] = []  # These writes did not fit into the journal, and await the next flush.
        self._flushes = self._last_cookie = 0
        self._calls: deque[Callable[[], object]] = deque()
        self._wakeup = os.eventfd(0)
        self._poll.register(self._wakeup, select.POLLIN)
        self._is_draining = self._is_standing_by = False
        self._needs_check = threading.Event()
        self._idle_checks = 0
        self._fail_at = 0.0
        self._server: Channel | None = None
        self._on_connected(*upstream.connect(journal))

    def call(self, function: Callable[[], object]) -> None:
        """Run a function in the event loop. This is the only method that other threads may call."""
        self._calls.append(function)
        os.eventfd_write(self._wakeup, 1)

    def drain(self) -> None:
        """Accept no more requests, and let `run` return when all others are answered and flushed."""
        self._is_draining = True
        for client in self._clients.values():
            self._watch(client)
        self._flush()

    def stand_by(self) -> bool:
        """Disconnect from the daemon until a request needs it. Return False if anything is unanswered or unflushed."""
        if self._pending or self._held or self._journal:
            return False
        if self._server:
            self._close_server(self._server)
            self._is_standing_by = True
        return self._is_standing_by

    def run(self) -> None:
        """Serve clients until the relay is drained."""
        threading.Thread(target=self._accept, daemon=True).start()
        threading.Thread(target=self._schedule_checks, daemon=True).start()
        while not self._is_draining or self._pending or self._journal or self._has_unsent_replies():
            for descriptor, events in self._poll.poll():
                if client := self._clients.get(descriptor):
                    self._serve_client(client, events)
                elif self._server and descriptor == self._server.socket.fileno():
                    self._serve_server(self._server, events)
                elif descriptor == self._wakeup:
                    os.eventfd_read(self._wakeup)
            while self._calls:
                self._calls.popleft()()

    def _has_unsent_replies(self) -> bool:
        return any(client.unsent for client in self._clients.values())

    def _watch(self, channel: Channel) -> None:
        reads = channel is self._server or not self._is_draining
        self._poll.register(channel.socket, select.POLLIN * reads | select.POLLOUT * bool(channel.unsent))

    def _check(self) -> None:
        """Flush old writes, or fail the requests that have waited too long for a connection."""
        self._idle_checks += 1
        if self._server is None and not self._is_standing_by:
            if time.monotonic() >= self._fail_at:
                self._fail_pending()
        elif self._journal:
            self._flush()
        elif self._idle_checks >= IDLE_CHECKS:
            self._journal.release_memory()
            self._needs_check.clear()

    def _check_later(self) -> None:
        self._idle_checks = 0
        if not self._needs_check.is_set():
            self._needs_check.set()

    def _schedule_checks(self) -> None:
        while self._needs_check.wait():
            time.sleep(FLUSH_INTERVAL_S)
            self.call(self._check)

    def _accept(self) -> None:
        def greet(connection: socket.socket) -> None:
            client = Client(connection)
            try:
                connection.settimeout(HANDSHAKE_TIMEOUT_S)
                nbd.accept(client.peer(), self._session)
                connection.setblocking(False)
            except OSError:
                connection.close()
                self._client_slots.release()
            else:
                self.call(partial(self._add_client, client))

        while self._client_slots.acquire():
            threading.Thread(target=greet, args=(self._listener.accept()[0],), daemon=True).start()

    def _add_client(self, client: Client) -> None:
        self._clients[client.socket.fileno()] = client
        self._watch(client)

    def _drop_client(self, client: Client) -> None:
        if self._clients.pop(client.socket.fileno(), None):
            self._poll.unregister(client.socket)
            client.socket.close()
            self._client_slots.release()
            self.call(self._flush)

    def _serve_client(self, client: Client, events: int) -> None:
        try:
            if events & select.POLLOUT:
                client.send_queued()
                self._watch(client)
            if events == select.POLLOUT:
                return
            client.receive()
            requests = self._parse_requests(client)
        except OSError:
            self._drop_client(client)
        else:
            self._submit(requests)

    def _parse_requests(self, client: Client) -> list[Request]:
        requests = []
        while client.end - (start := client.start) >= nbd.REQUEST.size:
            magic, _, command, cookie, _, length = nbd.REQUEST.unpack_from(client.buffer, start)
            if (
                magic != nbd.REQUEST_MAGIC
                or command == nbd.DISCONNECT
                or command > nbd.BLOCK_STATUS
                or (length > nbd.MAX_PAYLOAD and command in (nbd.READ, nbd.WRITE, nbd.CACHE))
                or client.outstanding + len(client.unsent) >= MAX_OUTSTANDING
            ):
                raise nbd.ProtocolError("the client has disconnected or sent an invalid request")
            end = start + nbd.REQUEST.size + (length if command == nbd.WRITE else 0)
            if end > client.end:
                break
            requests.append(Request(client, cookie, command, client.buffer[start:end]))
            client.start = end
            client.outstanding += 1
        return requests

    def _submit(self, requests: list[Request]) -> None:
        """Send requests to the daemon, or queue them while it is unreachable."""
        if self._server is None:
            requests = self._handle_offline(requests)
        for request in requests:
            self._last_cookie += 1
            nbd.COOKIE.pack_into(request.message, nbd.COOKIE_OFFSET, self._last_cookie)
            self._pending[self._last_cookie] = request
            if request.command == nbd.FLUSH:
                request.position, request.covers, self._held = self._journal.position, self._held, []
                self._flushes += 1
        if (server := self._server) is None:
            if time.monotonic() >= self._fail_at:
                self._fail_pending()
        elif requests:
            try:
                server.send(requests[0].message if len(requests) == 1 else b"".join(one.message for one in requests))
            except OSError:
                self._on_disconnected(server)
            else:
                if server.unsent:
                    self._watch(server)

    def _handle_offline(self, requests: list[Request]) -> list[Request]:
        """Answer the flushes that have nothing to flush, and return the requests that need the daemon.

        QEMU flushes all of its block nodes when it pauses a guest, including a node that the guest does not use."""
        others = []
        for request in requests:
            if request.command == nbd.FLUSH and not self._journal:
                self._answer(request, nbd.SIMPLE_REPLY.pack(nbd.SIMPLE_MAGIC, 0, request.cookie))
            else:
                others.append(request)
        if others and self._is_standing_by:
            self._begin_reconnect()
        return others

    def _flush(self) -> None:
        """Send a flush of the relay's own if writes are waiting for one and no other flush is in progress."""
        if self._server and not self._flushes and (self._held or self._journal):
            message = bytearray(nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, nbd.FLUSH, 0, 0, 0))
            self._submit([Request(None, 0, nbd.FLUSH, message)])

    def _serve_server(self, server: Channel, events: int) -> None:
        try:
            if events & select.POLLOUT:
                server.send_queued()
                self._watch(server)
            if events == select.POLLOUT:
                return
            server.receive()
            self._parse_replies(server)
        except OSError:
            self._on_disconnected(server)
        if self._held or self._is_draining:
            self._flush()

    def _parse_replies(self, server: Channel) -> None:
        """Collect the chunks of each reply, so that a client never receives a part of one."""
        while (available := server.end - (start := server.start)) >= nbd.SIMPLE_REPLY.size:
            if available < nbd.CHUNK.size and nbd.SIMPLE_REPLY.unpack_from(server.buffer, start)[0] != nbd.SIMPLE_MAGIC:
                return
            cookie, size, is_last, is_error = nbd.reply_header(server.buffer, start)
            if size > available:
                return
            request = self._pending.get(cookie)
            if request is None or len(request.reply or b"") > MAX_REPLY_BYTES:
                raise nbd.ProtocolError("the server sent an unexpected reply")
            nbd.COOKIE.pack_into(server.buffer, start + nbd.COOKIE_OFFSET, request.cookie)
            server.start = start + size
            if request.reply is None:
                request.reply = server.buffer[start : server.start]
            else:
                request.reply += server.buffer[start : server.start]
            request.has_failed |= is_error
            if is_last:
                self._complete(self._pending.pop(cookie))

    def _complete(self, request: Request) -> None:
        if request.command == nbd.FLUSH:
            self._flushes -= 1
            if not request.has_failed:
                self._journal.discard_before(request.position)
            for write in request.covers or ():
                self._answer(write, nbd.failure(write.cookie) if request.has_failed else write.reply)
        elif request.command in nbd.MODIFYING and not request.has_failed:
            self._check_later()
            if not self._journal.append(request.message):
                self._held.append(request)
                return
        self._answer(request, request.reply)

    def _answer(self, request: Request, reply: bytes | bytearray | None) -> None:
        client = request.client
        if client is None or reply is None or client.socket.fileno() < 0:
            return
        client.outstanding -= 1
        try:
            client.send(reply)
        except OSError:
            self._drop_client(client)
        else:
            if client.unsent:
                self._watch(client)

    def _take_unanswered(self) -> list[Request]:
        """Remove and return the requests that their clients still wait for."""
        covered = [write for request in self._pending.values() for write in request.covers or ()]
        requests = [request for request in (*covered, *self._held, *self._pending.values()) if request.client]
        self._pending, self._held, self._flushes = {}, [], 0
        for request in requests:
            request.reply, request.has_failed, request.covers = None, False, None
        return requests

    def _fail_pending(self) -> None:
        for request in self._take_unanswered():
            self._answer(request, nbd.failure(request.cookie))

    def _on_disconnected(self, server: Channel) -> None:
        self._close_server(server)
        self._begin_reconnect()

    def _close_server(self, server: Channel) -> None:
        self._poll.unregister(server.socket)
        server.socket.close()
        self._server = None

    def _begin_reconnect(self) -> None:
        self._is_standing_by, self._fail_at = False, time.monotonic() + self._reconnect_delay_s
        self._check_later()
        threading.Thread(target=self._reconnect, daemon=True).start()

    def _reconnect(self) -> None:
        """Connect again, for as long as that takes. The event loop does not change the journal meanwhile."""
        pause_s = RECONNECT_PAUSE_S[0]
        while True:
            time.sleep(pause_s)
            with contextlib.suppress(OSError):
                self.call(partial(self._on_connected, *self._upstream.connect(self._journal)))
                return
            pause_s = min(1.5 * pause_s, RECONNECT_PAUSE_S[1])

    def _on_connected(self, server: Channel, session: nbd.Session) -> None:
        self._server, self._session = server, session
        self._watch(server)
        self._check_later()
        # A departed client's requests are dropped, because they could overwrite the writes of its successor.
        self._submit([one for one in self._take_unanswered() if one.client in self._clients.values()])
