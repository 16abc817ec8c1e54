"""A TCP proxy that delays, cuts and heals a link, for kernels that have no netem."""

import socket
import time
from contextlib import suppress

import gevent
import gevent.socket
from gevent.queue import Queue
from gevent.server import StreamServer


class SlowLink:
    """While the link is cut, it drops all data silently. Healing resets the connections that have lost data."""

    def __init__(self, target, round_trip_s=0.0, address="127.0.0.1"):
        self.target, self.delay_s = target, round_trip_s / 2
        self.is_cut = False
        self.bytes_sent = 0  # These went to the target.
        self.cut_after_bytes = None  # The link cuts itself when `bytes_sent` reaches this number.
        self._damaged, self._open = set(), set()
        self._server = StreamServer((address, 0), self._serve)
        self._server.start()
        self.port = self._server.server_port

    def cut(self):
        self.is_cut = True

    def heal(self):
        self.is_cut, self.cut_after_bytes = False, None
        self._reset(self._damaged)

    def close(self):
        self._server.stop()
        self._reset(self._open)

    def _reset(self, connections):
        while connections:
            with suppress(OSError):
                connections.pop().shutdown(socket.SHUT_RDWR)

    def _serve(self, client, _):
        with suppress(OSError), gevent.socket.create_connection(self.target) as server:
            self._open |= {client, server}
            for one in (client, server):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            gevent.sleep(2 * self.delay_s)  # A real connection needs a round trip to open.
            gevent.joinall([gevent.spawn(self._carry, client, server, True), gevent.spawn(self._carry, server, client)])
            self._open -= {client, server}

    def _carry(self, source, target, is_counted=False):
        queue = Queue(64)

        def deliver():
            for due, data in queue:
                gevent.sleep(max(0, due - time.monotonic()))
                if self.is_cut or source in self._damaged:
                    self._damaged |= {source, target}
                    continue
                with suppress(OSError):
                    target.sendall(data) if data else target.shutdown(socket.SHUT_WR)
                self.bytes_sent += len(data) * is_counted
                self.is_cut |= self.cut_after_bytes is not None and self.bytes_sent >= self.cut_after_bytes

        delivery, data = gevent.spawn(deliver), b"start"
        while data:
            try:
                data = source.recv(65536)
            except OSError:
                data = b""
            queue.put((time.monotonic() + self.delay_s, data))
        queue.put(StopIteration)
        delivery.join()
