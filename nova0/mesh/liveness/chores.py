"""The work that a node does without being asked: loops that go on whatever one turn of them met, and the chores of
each second.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

import gevent
from gevent.event import Event

from nova0.mesh.transport import buffers
from nova0.mesh.transport.zap import ZapHandler
from nova0.system.clock import until_next
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
GATHER_S = 0.1  # what is told to others waits so long for more of it

Work = Callable[[], None]


class Chores:
    """`loops` run each in its own greenlet; `soon` is done as soon as `due` is called, and each second; `each_second`
    only then. In the order given."""

    def __init__(
        self, node: str, zap: ZapHandler, loops: Sequence[Work], soon: Sequence[Work], each_second: Sequence[Work]
    ) -> None:
        self._node, self._zap, self._loops = node, zap, (*loops, self._chores)
        self._soon, self._each_second = soon, each_second
        self._bell = Event()
        self._running: list[gevent.Greenlet] = []
        zap.crowded = self.due

    def due(self) -> None:
        """There is a chore that does not wait for the next second."""
        self._bell.set()

    def start(self) -> None:
        self._running = [gevent.spawn(self._go_on, loop) for loop in self._loops]

    def stop(self) -> None:
        gevent.killall(self._running, block=False)

    def _go_on(self, loop: Work) -> None:
        """A loop goes on, whatever one turn of it met: no descriptor left, a listener's error."""
        while True:
            try:
                loop()
                return
            except Exception:
                LOG.exception("%s: periodic task %s failed", self._node, loop.__qualname__)
                gevent.sleep(1)

    def _chores(self) -> None:
        due = time.monotonic() + 1
        while True:
            left_s = max(0.0, due - time.monotonic())
            if self._zap.restless:
                gevent.sleep(GATHER_S)
            elif self._bell.wait(left_s):
                gevent.sleep(min(GATHER_S, left_s))  # several at once
            self._bell.clear()
            for chore in self._soon:
                chore()
            if self._zap.sweep():
                offload(buffers.give_back)
            if time.monotonic() >= due:
                due = time.monotonic() + until_next(1)
                for chore in self._each_second:
                    chore()
