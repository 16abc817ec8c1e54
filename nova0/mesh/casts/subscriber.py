"""What others cast, and what their marks say was lost: read, checked for whose it is, and handed on to those here."""

from __future__ import annotations

import logging
import time

from nova0.mesh import wire
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.dispatcher import Dispatcher, Handler
from nova0.mesh.casts.audience import Audience
from nova0.mesh.casts.receiver import CastReceiver
from nova0.mesh.casts.unchanged_heartbeats import UnchangedHeartbeats
from nova0.mesh.members import Caller, Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.surface import Role
from nova0.mesh.trust.keys import key_text

LOG = logging.getLogger(__name__)


class Subscriber:
    """`wanted`: topics as on the wire; `agents`: those here, by topic."""

    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        dispatcher: Dispatcher,
        audience: Audience,
        unchanged: UnchangedHeartbeats,
        signals: Signals,
    ) -> None:
        self._this, self._node, self._roster, self._audience = this, this.node, roster, audience
        self._unchanged, self._signals = unchanged, signals
        self.wanted: set[str] = set()
        self.agents = dispatcher.agents
        self._receiver = CastReceiver(dispatcher, this.node)
        self._lost_logged_at = 0.0

    @property
    def running(self) -> int:
        """Casts that wait for their turn or run."""
        return self._receiver.running

    def take(self, peer: Peer | None, body: bytes, user: str = "") -> bool:
        """Of `peer`, whose socket this came over; else of the one it names, if the key it was sent with (`user`, a
        User-Id) is that one's: False where it is not. Hub only."""
        try:
            topic, signal, handler = self._read(body)
        except wire.BadFrame as error:
            LOG.debug("%s: not a signal: %s", self._node, error)
            return True
        if peer is None:
            peer = self._roster.peers.get(signal.node)
            if peer is None or peer.chain is None or key_text(peer.info.key) != user:
                return False  # no session yet, evicted, or somebody speaks in another's name
        elif signal.node != peer.node or peer.chain is None:
            return True
        if peer.status is not Status.UP and not isinstance(signal, wire.Leaving) and self._roster.incompatibility(peer):
            # Its socket reconnects without a handshake when this node restarts with another version.
            if isinstance(signal, wire.Heartbeat) and signal.boot == peer.boot:
                self._roster.mark_alive(peer, signal.boot)
            return True
        if isinstance(signal, wire.Casts):
            if signal.boot == peer.boot:
                self._roster.mark_alive(peer, signal.boot)
                self._cast(peer, topic, signal, handler)
        else:
            if isinstance(signal, wire.Heartbeat) and signal.boot == peer.boot:
                self._compare(peer, signal)
            self._signals.gossip(peer, signal)
            if user and isinstance(signal, wire.Heartbeat):
                self._unchanged.remember(user, peer, topic, body, signal)
        return True

    def _read(self, body: bytes) -> tuple[str, wire.Signal, Handler | None]:
        """Who watches or follows wants the arguments as they came."""
        followers = self._audience.followers
        followed = followers and body.partition(b"\0")[0].decode(errors="replace") in followers
        if self._audience.on_cast or followed:
            return *wire.read_signal(body), None
        return self._receiver.read(body)

    def _cast(self, peer: Peer, topic: str, signal: wire.Casts, handler: Handler | None) -> None:
        if not self._roster.hears(peer, topic):
            return
        first, end = signal.number, signal.number + len(signal.casts) - 1
        last = peer.numbers.get(topic)
        if (last is not None and end <= last) or not signal.casts:
            return
        if last is not None and first <= last:
            signal.casts, signal.number = signal.casts[last + 1 - first :], last + 1
        peer.numbers[topic] = end
        if last is not None and first > last + 1:
            self._audience.lost(topic, peer.node)
        self.deliver(peer.info.host, peer.roles, topic, signal, peer.near, handler)

    def compare_marks(self, peer: Peer, marks: dict[str, int]) -> None:
        """The way its casts come is new, and it says how far they are: what is missing was lost with the old
        way. What it cast before it was first met here is nobody's loss."""
        for topic, mark in marks.items():
            last = peer.numbers.get(topic)
            if topic in self.wanted and (last is None or mark > last) and self._roster.hears(peer, topic):
                peer.numbers[topic] = mark
                if last is not None:
                    self._audience.lost(topic, peer.node)
        self.renewed(peer.node)

    def renewed(self, node: str) -> None:
        """The way its casts come is new."""
        for followers in self._audience.followers.values():
            for follower in followers:
                follower.renewed(node)

    def _compare(self, peer: Peer, heartbeat: wire.Heartbeat) -> None:
        """Marks above what came here: something was lost on the way."""
        first = peer.heartbeat < 0
        for topic, followers in self._audience.followers.items():
            for follower in followers:
                follower.published(peer.node, heartbeat.boot, heartbeat.marks.get(topic, 0))
        for topic, mark in heartbeat.marks.items():
            if topic not in self.wanted or not self._roster.hears(peer, topic):
                continue
            last = peer.numbers.get(topic)
            if last is None or mark > last:
                peer.numbers[topic] = mark
                if last is not None or not first:
                    self._audience.lost(topic, peer.node)

    def deliver(
        self,
        host: str,
        roles: tuple[str, ...],
        topic: str,
        signal: wire.Casts,
        near: str | None = None,
        handler: Handler | None = None,
    ) -> None:
        """Hand casts to the agent here, if there is one. Also for this node's own casts. `handler` as
        `CastReceiver.read` said. Hub or greenlet."""
        audience, node, casts = self._audience, signal.node, signal.casts
        if audience.on_cast:
            for cast in casts:
                audience.seen(topic, cast.method, node, bytes(cast.arguments))
        name, _, only = topic.partition("@")
        settings = self._this.settings
        near = host if near is None else near
        certified = dispatch.effective_roles(roles, near, settings.host)
        member = dispatch.effective_roles((str(Role.MEMBER),), near, settings.host)
        for follower in audience.followers.get(topic, ()):
            for number, cast in enumerate(casts, signal.number):
                allowed = member if cast.plain else certified
                follower.received(node, signal.boot, number, allowed, cast.method, bytes(cast.arguments))
        if name not in self.agents or only not in ("", settings.host):
            return
        room = settings.casts_running - self.running
        if room < len(casts):
            if time.monotonic() - self._lost_logged_at > 10:
                self._lost_logged_at = time.monotonic()
                LOG.warning("%s: %d casts are in progress; dropping some on %s", self._node, self.running, topic)
            self._this.counts.casts_dropped += len(casts) - room
            audience.lost(topic, node)
            casts = casts[:room]
        caller = Caller(node=node, host=host, roles=certified, request_id="")
        self._receiver.run(name, casts, caller, member, handler)
