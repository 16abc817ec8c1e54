"""What this node casts: numbered for each topic, sent together where there are many, and told by marks in the
heartbeats, so that others see what was lost.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from itertools import islice
from typing import Any

import gevent
import msgspec

from nova0.mesh import wire
from nova0.mesh.casts.audience import Audience
from nova0.mesh.casts.subscriber import Subscriber
from nova0.mesh.codec import fits
from nova0.mesh.errors import Busy
from nova0.mesh.membership.this_node import ThisNode
from nova0.trace import propagation

TOGETHER = 128  # casts in one frame
LARGE_BYTES = 64 << 10  # of arguments in one frame, or one cast that has more
MARK_S = 10.0  # a topic's mark stays in the heartbeats for so long after its last cast
MOST_MARKS = 256
IN_TURN = 8  # older marks in each heartbeat
MOST_SIGNAL_BYTES = 1 << 20
MOST_CAST_BYTES = MOST_SIGNAL_BYTES - (64 << 10)  # its arguments
MOST_TOPICS = 4096  # cast on by this node, topic@host counted each


class OutgoingTopic(msgspec.Struct, eq=False):
    """What this node casts on one topic."""

    topic: str  # as on the wire
    name: str  # of the agents it is for
    for_us: bool  # with or without @host, this machine is meant
    number: int = 0  # of the last cast
    at: float = 0.0  # when that was
    waiting: list[wire.Cast] = []  # the last of those, not sent yet
    size: int = 0  # of their arguments


class Publisher:
    """`send(bytes)` gives one frame to all who listen elsewhere; `subscriber` has who listens here."""

    def __init__(
        self, this: ThisNode, subscriber: Subscriber, audience: Audience, send: Callable[[bytes], None]
    ) -> None:
        self._this, self._node, self._boot = this, this.node, this.boot
        self._subscriber, self._audience, self._send = subscriber, audience, send
        self._outgoing: dict[str, OutgoingTopic] = {}  # by topic as on the wire
        self._unsent: list[OutgoingTopic] = []
        self._armed = self._busy = self._closed = False
        self._sent_in_turn = 0  # casts in this turn of the loop
        self._turn = 0  # in telling old marks
        self._hub = gevent.get_hub()

    def cast(
        self,
        topic: str,
        method: str,
        body: bytes,
        request_id: str = "",
        context: dict[str, Any] | None = None,
        plain: bool = False,
    ) -> None:
        """Publish one cast, also to the agent here; `topic` may be topic@host. The first of a turn of the loop
        leaves at once, unless the last turn had more than one; the others leave together. Raises Busy for one
        topic too many, BadArguments for more than a frame holds."""
        fits(body, f"cast {topic}.{method}", MOST_CAST_BYTES)
        outgoing = self._outgoing.get(topic)
        if outgoing is None:
            if len(self._outgoing) >= MOST_TOPICS:
                raise Busy(f"{self._node}: cannot cast on more than {MOST_TOPICS} topics")
            name, _, only = topic.partition("@")
            outgoing = self._outgoing[topic] = OutgoingTopic(topic, name, only in ("", self._this.host))
        self._sent_in_turn += 1
        outgoing.number += 1
        outgoing.at = time.monotonic()
        waiting = outgoing.waiting
        if not waiting:
            self._unsent.append(outgoing)
        cast = wire.Cast(method, wire.Raw(body), request_id, propagation.onward(context), plain)
        waiting.append(cast)
        outgoing.size += len(body)
        if len(waiting) >= TOGETHER or outgoing.size >= LARGE_BYTES:
            self._send_waiting(outgoing)
        elif not self._armed and not self._busy:
            self._send_waiting(outgoing)
            self._arm()
        elif not self._armed:
            self._arm()
        ours = outgoing.for_us and outgoing.name in self._subscriber.agents
        if ours or self._audience.on_cast or topic in self._audience.followers:
            signal = wire.Casts(self._node, self._boot, outgoing.number, [cast])
            self._subscriber.deliver(self._this.host, self._this.roles(), topic, signal)

    def publish(self, topic: str, signal: wire.Signal) -> None:
        """After the casts said so far, whose numbers a heartbeat tells."""
        self.flush()
        self._send(wire.write_signal(topic, signal))

    def flush(self) -> None:
        for outgoing in self._unsent[:]:
            self._send_waiting(outgoing)

    def close(self) -> None:
        self.flush()
        self._closed = True

    def _send_waiting(self, outgoing: OutgoingTopic) -> None:
        casts, outgoing.waiting, outgoing.size = outgoing.waiting, [], 0
        self._unsent.remove(outgoing)
        first = outgoing.number - len(casts) + 1
        self._send(wire.write_signal(outgoing.topic, wire.Casts(self._node, self._boot, first, casts)))

    def _arm(self) -> None:
        self._armed = True
        self._hub.loop.run_callback(self._turn_over)

    def _turn_over(self) -> None:
        self._armed, self._busy, self._sent_in_turn = False, self._sent_in_turn > 1, 0
        if not self._closed:
            self.flush()

    def marks(self) -> dict[str, int]:
        """Of the topics cast on lately, and a few of the others in turn, so that a heartbeat stays small."""
        oldest = time.monotonic() - MARK_S
        recent = [(s.topic, s.number) for s in self._outgoing.values() if s.at > oldest][-MOST_MARKS:]
        if self._turn >= len(self._outgoing):
            self._turn = 0
        others = [(s.topic, s.number) for s in islice(self._outgoing.values(), self._turn, self._turn + IN_TURN)]
        self._turn += IN_TURN
        return dict(others + recent)

    def number(self, topic: str) -> int:
        """Of the last cast on it; 0 before the first."""
        self.flush()
        outgoing = self._outgoing.get(topic)
        return outgoing.number if outgoing is not None else 0

    def sent(self) -> dict[str, int]:
        """Casts since the start, by topic (topic@host too): their numbers count them."""
        self.flush()
        return {outgoing.topic: outgoing.number for outgoing in self._outgoing.values()}
