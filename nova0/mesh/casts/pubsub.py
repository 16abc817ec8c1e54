"""The sockets of casts, heartbeats and gossip: one XPUB that others subscribe to, a PUB to each controller's inbox, and
a SUB for each publisher listened to (a connecting SUB cannot tell publishers apart).
"""

from __future__ import annotations

import logging

import zmq

from nova0.mesh import wire
from nova0.mesh.calls.dispatcher import Dispatcher
from nova0.mesh.casts.audience import Audience
from nova0.mesh.casts.publisher import MOST_SIGNAL_BYTES, Publisher
from nova0.mesh.casts.subscriber import Subscriber
from nova0.mesh.casts.unchanged_heartbeats import UnchangedHeartbeats
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.transport.door import dial
from nova0.mesh.transport.loop_socket import LINGER_MS, LoopSocket
from nova0.mesh.transport.monitor import LiveConnections
from nova0.mesh.transport.zap import RPC, dial_curve, limit, peer_address, serve_curve, user_id
from nova0.mesh.trust import entitlement
from nova0.mesh.trust.certificate import Certificate
from nova0.mesh.trust.keys import key_text
from nova0.mesh.wire import GOSSIP
from nova0.metrics import Traffic

LOG = logging.getLogger(__name__)
BUDGET = 32  # frames of one publisher in one turn of the loop: each may hold many casts


class InboxPublisher:
    """A PUB connected to one controller's inbox. It receives nothing, so it needs no watcher on the event loop."""

    def __init__(self, socket: zmq.Socket[bytes], traffic: Traffic) -> None:
        self._socket, self._traffic = socket, traffic

    def publish(self, body: bytes) -> None:
        try:
            self._socket.send(body, zmq.NOBLOCK)
        except zmq.Again:
            LOG.debug("a signal is lost: its queue is full")  # the marks will show it
            return
        self._traffic.frames_out += 1
        self._traffic.bytes_out += len(body)

    def close(self, linger_ms: int = 0) -> None:
        self._socket.close(linger_ms)


class PubSub:
    def __init__(
        self,
        this: ThisNode,
        pub: zmq.Socket[bytes],
        inbox: zmq.Socket[bytes] | None,
        roster: Roster,
        dispatcher: Dispatcher,
        audience: Audience,
        signals: Signals,
    ) -> None:
        self._this, self._roster = this, roster
        unchanged = self.unchanged_heartbeats = UnchangedHeartbeats(this, roster, audience, signals)
        self.subscriber = Subscriber(this, roster, dispatcher, audience, unchanged, signals)
        self.publisher = Publisher(this, self.subscriber, audience, self._send)
        self._pub = LoopSocket(pub, self._subscription, framed=True, traffic=this.counts.casts)
        self._live_connections = LiveConnections()  # of the XPUB and the inbox
        self._inbox_socket = inbox
        self._inbox = (
            LoopSocket(inbox, self._inbox_received, framed=True, traffic=this.counts.casts)
            if inbox is not None
            else None
        )
        self._subs: dict[str, LoopSocket] = {}
        self._inbox_publishers: dict[str, InboxPublisher] = {}
        self.subscribe(GOSSIP)

    def _send(self, body: bytes) -> None:
        self._pub.publish(body)
        for publisher in self._inbox_publishers.values():
            publisher.publish(body)

    # links

    def connect(self, peer: Peer) -> None:
        """Connect to a peer after its handshake; earlier sockets to it are replaced (it may have forgotten us)."""
        self.disconnect(peer.node)
        info, this = peer.info, self._this
        if info.inbox_port:
            publisher = this.context.socket(zmq.PUB)
            self._prepare(publisher, info)
            dial(publisher, info.address, info.inbox_port)
            self._inbox_publishers[peer.node] = InboxPublisher(publisher, this.counts.casts)
        if self._inbox is not None:
            return  # every node publishes to a controller's inbox
        sub = this.context.socket(zmq.SUB)
        self._prepare(sub, info)
        for topic in self.subscriber.wanted:
            sub.setsockopt(zmq.SUBSCRIBE, topic.encode() + b"\0")
        dial(sub, info.address, info.pub_port)

        def received(_: bytes, body: bytes) -> None:
            self.subscriber.take(peer, body)

        self._subs[peer.node] = LoopSocket(sub, received, traffic=this.counts.casts, budget=BUDGET)
        self.subscriber.renewed(peer.node)

    def rest(self, seconds: float) -> None:
        """Hear thousands of heartbeats in turns this far apart; 0: each as it comes."""
        if self._inbox is not None:
            self._inbox.rest_s = seconds

    def disconnect(self, node: str) -> None:
        for closing in (self._subs.pop(node, None), self._inbox_publishers.pop(node, None)):
            if closing is not None:
                closing.close()

    def evict(self, peers: list[Peer], users: set[str]) -> None:
        """Nothing more goes to them and to those keys (as User-Ids), nothing is heard of them."""
        self.unchanged_heartbeats.clear()
        for peer in peers:
            self.disconnect(peer.node)
        for user in users | {key_text(peer.info.key) for peer in peers}:
            self._live_connections.cut(user)

    def check_events(self) -> None:
        """The bound sockets were used past this object."""
        self._pub.check_events()
        if self._inbox is not None:
            self._inbox.check_events()

    def subscribe(self, topic: str) -> None:
        """Hear this topic (as on the wire) from every publisher joined, now and later."""
        if topic in self.subscriber.wanted:
            return
        self.subscriber.wanted.add(topic)
        self.unchanged_heartbeats.clear()  # their marks are looked at again
        prefix = topic.encode() + b"\0"
        if self._inbox_socket is not None:
            self._inbox_socket.setsockopt(zmq.SUBSCRIBE, prefix)
            assert self._inbox is not None
            self._inbox.check_events()
        for sub in self._subs.values():
            sub.socket.setsockopt(zmq.SUBSCRIBE, prefix)
            sub.check_events()

    def close(self) -> None:
        self.publisher.close()
        for inbox in (*self._subs.values(), self._inbox):
            if inbox is not None:
                inbox.close()  # a subscription that nobody took is not worth waiting for
        for node, publisher in self._inbox_publishers.items():
            peer = self._roster.peers.get(node)
            gone = peer is None or peer.status in (Status.DOWN, Status.LEFT)
            publisher.close(0 if gone else LINGER_MS)
        self._pub.close(LINGER_MS)
        self._subs.clear()
        self._inbox_publishers.clear()

    def _prepare(self, socket: zmq.Socket[bytes], info: wire.NodeInfo) -> None:
        dial_curve(socket, self._this.identity.pair, info.key)
        limit(socket, most_bytes=MOST_SIGNAL_BYTES, handshake_s=self._this.settings.handshake_s)
        socket.setsockopt(zmq.RECONNECT_IVL, 100)
        socket.setsockopt(zmq.RECONNECT_IVL_MAX, 3000)

    # receiving (in the hub)

    def _subscription(self, _: bytes, frame: zmq.Frame) -> None:
        """XPUB_MANUAL: a key gets only the topics its certificate allows."""
        body = frame.bytes
        user = user_id(frame)
        self._live_connections.note(user, frame)
        if body[:1] not in (b"\x00", b"\x01"):
            self._this.refusals.note(peer_address(frame), "sent the publisher a message that is not a subscription")
            self._live_connections.cut(user)
            self._cut_waiting()
            return
        certificate = self._roster.certificate_of(user)
        if body[:1] == b"\x00":
            self._pub.socket.setsockopt(zmq.UNSUBSCRIBE, body[1:])
        elif certificate is None:  # evicted meanwhile
            self._live_connections.cut(user)
        elif self._roster.is_incompatible_key(certificate):
            return  # Our heartbeats would make this node look up to it. It subscribes again after a handshake.
        elif body[:1] == b"\x01" and _may_hear(certificate, body[1:]):
            self._pub.socket.setsockopt(zmq.SUBSCRIBE, body[1:])

    def _cut_waiting(self) -> None:
        """After something else than a subscription libzmq takes those that wait for the next connection's each,
        until none does: they are dropped, and who sent them dials and subscribes anew."""
        socket = self._pub.socket
        while socket.poll(0):
            frame = socket.recv(zmq.NOBLOCK, copy=False)
            self._live_connections.note(user_id(frame), frame)
            self._live_connections.cut(user_id(frame))

    def _inbox_received(self, _: bytes, frame: zmq.Frame) -> None:
        """Many nodes publish to the inbox: ZAP tells which key sent this, the roster whose key that is."""
        body, user = frame.bytes, user_id(frame)
        if self.unchanged_heartbeats.take(user, body) or self.subscriber.take(None, body, user):
            return
        if self._roster.certificate_of(user) is None:  # evicted
            self._live_connections.note(user, frame)
            self._live_connections.cut(user)


def sockets(this: ThisNode) -> tuple[zmq.Socket[bytes], zmq.Socket[bytes] | None]:
    """The bound sockets, closed to unknown keys, not yet bound."""
    made: list[zmq.Socket[bytes]] = []
    for kind in (zmq.XPUB, zmq.SUB) if this.is_controller else (zmq.XPUB,):
        socket = this.context.socket(kind)
        serve_curve(socket, this.identity.pair, RPC)
        limit(socket, most_bytes=MOST_SIGNAL_BYTES, handshake_s=this.settings.handshake_s)
        if kind == zmq.XPUB:
            socket.setsockopt(zmq.XPUB_MANUAL, 1)
        made.append(socket)
    return made[0], (made[1] if len(made) > 1 else None)


def _may_hear(certificate: Certificate, prefix: bytes) -> bool:
    topic = prefix.rstrip(b"\0").decode(errors="replace")
    if not prefix.endswith(b"\0"):
        return False  # an open prefix would hear every topic
    return topic == GOSSIP or entitlement.may_hear(certificate, topic)
