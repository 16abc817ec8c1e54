"""Carries the messages of the mesh between computers, and delays, repeats and loses them."""

from collections import deque
from dataclasses import dataclass

from tests.simulation.system.kernel import KERNEL

MIN_LATENCY_S, MEAN_LATENCY_S = 0.0001, 0.0003
_open = {}


@dataclass
class Faults:
    """The probabilities for each message between two computers."""

    loss: float = 0.0
    repetition: float = 0.0


FAULTS = Faults()


def latency(*computers):
    delay_s = MEAN_LATENCY_S + sum(one.delay_s for one in computers)
    return MIN_LATENCY_S + KERNEL.rng.expovariate(1 / delay_s)


class Connection:
    """A TCP connection. It holds messages back while its ends cannot reach each other, and breaks after `timeout_s`.

    A lost message takes the connection and all later messages with it. Only a publisher drops single messages.
    """

    def __init__(self, one, other, timeout_s, *, has_heartbeats):
        self._other, self._timeout_s, self._has_heartbeats = {one: other, other: one}, timeout_s, has_heartbeats
        self._queues, self._arrivals = {one: deque(), other: deque()}, {one: 0.0, other: 0.0}  # Both are by receiver.
        self._computers = [end.process.computer for end in (one, other)]
        self._is_local, self._closed, self._timeout = self._computers[0] is self._computers[1], [], None
        one.connection = other.connection = _open[self] = self
        self.check()

    def send(self, sender, body, is_published=False):
        receiver, rng = self._other[sender], KERNEL.rng
        if FAULTS.loss and not self._is_local and rng.random() < FAULTS.loss:
            KERNEL.counts["lost messages"] += 1
            if not is_published:
                self._break()
            return
        is_repeated = FAULTS.repetition and is_published and rng.random() < FAULTS.repetition
        KERNEL.counts["repeated messages"] += bool(is_repeated)
        for _ in range(2 if is_repeated else 1):
            self._transmit(receiver, body)

    def close(self, end):
        self._closed.append(end)
        self._transmit(self._other[end], None)

    def cut(self):
        """Break the connection for both ends."""
        self._break()

    def check(self):
        """React to a change of the network, or to a process that was stopped or continued."""
        is_frozen = self._has_heartbeats and any(end.process.is_stopped for end in self._other)
        if is_frozen or not self._is_usable():
            self._timeout = self._timeout or KERNEL.after(self._timeout_s, self._break)
        elif self._timeout:
            self._timeout[2], self._timeout = None, None
            for receiver, queue in self._queues.items():
                KERNEL.after(latency(), self._deliver, receiver, len(queue))

    def _is_usable(self):
        return KERNEL.reaches(*self._computers)

    def _transmit(self, receiver, body):
        if self in _open:
            self._queues[receiver].append(body)
            delay_s = latency() if self._is_local else latency(*self._computers)
            self._arrivals[receiver] = max(self._arrivals[receiver], KERNEL.now + delay_s)
            KERNEL.after(self._arrivals[receiver] - KERNEL.now, self._deliver, receiver, 1)

    def _deliver(self, receiver, count):
        queue = self._queues[receiver]
        for _ in range(min(count, len(queue)) if self._is_usable() else 0):
            if (body := queue.popleft()) is None:
                self._break()
                return
            if receiver not in self._closed:
                KERNEL.counts["messages"] += 1
                receiver.received(body)

    def _break(self):
        if _open.pop(self, None):
            for end, queue in self._queues.items():
                queue.clear()
                KERNEL.after(latency(), end.disconnected)


def install():
    KERNEL.on_network_change.append(lambda: [one.check() for one in list(_open)])
