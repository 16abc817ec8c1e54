"""The sockets of exposed ports, and how many of their connections are taken: a flood on one holds up only its project.

What is not taken yet waits in the kernel's queue of its socket.
"""

from __future__ import annotations

import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from functools import partial

import gevent
from gevent import socket
from gevent.event import Event
from gevent.lock import Semaphore
from gevent.pool import Group

from nova0.host.exposure import tunnels
from nova0.objects.network.exposed import ExposedPort
from nova0.system import fair_share

LOG = logging.getLogger(__name__)
APART_S = 0.01  # between two connections of one project: each costs a call and a stream
BACKLOG = 128


class Listeners:
    """`address`: where they listen; "" for everywhere. `carry(id, connection)` runs for each connection. `refused`:
    why one of them does not listen."""

    def __init__(self, address: str, carry: Callable[[str, socket.socket], None]) -> None:
        self._address, self._carry = address, carry
        self._listening: dict[str, tuple[socket.socket, Group]] = {}
        self.refused: dict[ExposedPort, OSError] = {}
        self._open: Counter[str] = Counter()  # connections, by project
        self._turns: defaultdict[str, Semaphore] = defaultdict(Semaphore)
        self._ended = Event()

    def __contains__(self, exposed_id: str) -> bool:
        return exposed_id in self._listening

    def apply(self, ports: Iterable[ExposedPort]) -> None:
        """Listen for exactly these; connections of others end. Does not wait."""
        wanted = {one.id: one for one in ports}
        for gone in self._listening.keys() - wanted.keys():
            listener, greenlets = self._listening.pop(gone)
            greenlets.kill(block=False)
            listener.shutdown(socket.SHUT_RDWR)  # gevent closes it later, and the port may be wanted again now
            listener.close()
        self.refused = {}
        for one in wanted.values():
            if one.id not in self._listening:
                try:
                    listener = self._listen(one.host_port)
                except OSError as error:
                    self.refused[one] = error
                    continue
                greenlets = Group()
                self._listening[one.id] = listener, greenlets
                greenlets.spawn(self._accept, one, listener, greenlets)

    def _listen(self, port: int) -> socket.socket:
        both = not self._address and socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if both or ":" in self._address else socket.AF_INET
        made = socket.create_server((self._address, port), family=family, backlog=BACKLOG, dualstack_ipv6=both)
        made.setblocking(False)
        return made

    def _accept(self, exposed: ExposedPort, listener: socket.socket, greenlets: Group) -> None:
        project = exposed.project_id
        while True:
            socket.wait_read(listener.fileno())
            with self._turns[project]:
                # nobody has more than is left to others
                while not fair_share.admits(tunnels.TUNNELS_MOST, used=self._open.total(), own=self._open[project]):
                    self._ended.wait()
                try:
                    connection, _ = listener.accept()
                except OSError as error:  # its client is gone, or there is no descriptor just now
                    LOG.debug("exposed port %d: %s", exposed.host_port, error)
                else:
                    self._open[project] += 1
                    greenlets.spawn(self._carry, exposed.id, connection).rawlink(
                        partial(self._end, project, connection)
                    )
                gevent.sleep(APART_S)

    def _end(self, project: str, connection: socket.socket, _: gevent.Greenlet) -> None:
        connection.close()
        self._open[project] -= 1
        ended, self._ended = self._ended, Event()
        ended.set()
