"""A link to a peer of the roster: how it is dialled and taken through the handshake, and what comes over it that is no
answer to a call.
"""

from __future__ import annotations

import logging
import time
from typing import NoReturn

import gevent
import zmq
from gevent.event import AsyncResult, Event

from nova0.mesh import legacy, wire
from nova0.mesh.errors import Evicted, JoinRefused, MeshError, ProtocolMismatch, Unreachable, from_wire
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.transport.door import AskCert, AskHello, DoorClient, dial
from nova0.mesh.transport.link import Link
from nova0.mesh.transport.loop_socket import LoopSocket
from nova0.mesh.transport.monitor import DialMonitor
from nova0.mesh.transport.zap import dial_curve, limit

LOG = logging.getLogger(__name__)
HEARTBEAT_S = 1.0  # between ZMTP heartbeats of a link
# none in a large cluster: they cost a controller as much as heartbeats, and the kernel looks, too
LARGE_HEARTBEAT_S = 0.0


class Links:
    """This node's links to others, each made when it is first needed."""

    def __init__(self, this: ThisNode, roster: Roster, signals: Signals) -> None:
        self._this, self._roster, self._signals = this, roster, signals

    def to(self, peer: Peer) -> Link:
        """Raises Unreachable where this node was evicted, or does not run."""
        if self._this.out:
            raise Unreachable(self._this.out)
        if peer.link is None:
            if not self._this.running:  # a socket on a context that ends would take the process with it
                raise Unreachable(f"{self._this.node}: not running")
            peer.link = PeerLink(self._this, self._roster, self._signals, peer)
        return peer.link


class PeerLink(Link):
    def __init__(self, this: ThisNode, roster: Roster, signals: Signals, peer: Peer) -> None:
        super().__init__(peer.node, this.settings)
        self._this, self._roster, self._signals, self.peer = this, roster, signals, peer

    def _dial(self, attempt: int) -> None:
        this, peer, settings = self._this, self.peer, self._this.settings
        if self.closed:
            raise Unreachable("this node is stopping")
        info = peer.hint if peer.hint is not None and attempt % 2 else peer.info
        # A 1954956 node does not answer our Hello. Its join port tells whether it has been upgraded in the meantime.
        if peer.chain is None or self._locked_out or info is peer.hint or wire.is_legacy(info.speaks):
            info = self._prove_at_door(info)
            self._locked_out = False
            self._roster.mark_if_incompatible(peer)
        self._state, self._cut = AsyncResult(), Event()
        socket = this.context.socket(zmq.DEALER)
        dial_curve(socket, this.identity.pair, info.key)
        heartbeat_s = LARGE_HEARTBEAT_S if len(self._roster.peers) > settings.many else HEARTBEAT_S
        limit(socket, most_bytes=wire.MAX_FRAME_BYTES, handshake_s=settings.handshake_s, heartbeat_s=heartbeat_s)
        socket.setsockopt(zmq.RECONNECT_IVL, -1)
        socket.setsockopt(zmq.SNDHWM, settings.queue)
        self._monitor = DialMonitor(this.context, socket, self._broken)
        self._loop_socket = LoopSocket(socket, self._received, queue=settings.queue, traffic=this.counts.calls)
        dial(socket, info.address, info.rpc_port)
        if wire.is_legacy(info.speaks):
            self._greet_legacy(self._loop_socket)
        self._loop_socket.put(self._signals.hello(None))
        with gevent.Timeout(
            settings.handshake_s + 1,
            Unreachable(f"{peer.node}: no answer to the handshake from {info.address}:{info.rpc_port}"),
        ):
            while isinstance(welcome := self._state.get(), wire.SignedTombstones):  # our sets of tombstones differ
                self._state = AsyncResult()
                self._signals.tombstones_first(peer, welcome.tombstones)
                self._loop_socket.put(self._signals.hello(welcome.tombstone_digest.digest))
        if peer.chain is None:  # The next attempt requests its present certificate.
            raise Unreachable(f"{peer.node}: the signer of its certificate was revoked during the handshake")
        self.up, self.trouble, self.fatal = True, "", None
        self._turned_away = 0
        this.counts.links_up += 1
        this.counts.reconnects += self._been_up
        self._been_up = True
        self._signals.session_established(peer, welcome)
        for pending in list(self.pending.values()):
            if why := self._roster.not_asked(peer, pending.message.topic):  # not proved yet when it was chosen
                self._not_sent(pending, why)
            else:
                self._send(pending, time.monotonic())

    def _greet_legacy(self, socket: LoopSocket) -> NoReturn:
        """Make a 1954956 peer report that it is too old, wait for its refusal, and raise ProtocolMismatch."""
        this, why = self._this, self._roster.incompatibility(self.peer)
        socket.put(legacy.hello(this.identity.cluster, this.info()))
        self._state.wait(this.settings.handshake_s)
        raise ProtocolMismatch(why)

    def _prove_at_door(self, info: wire.NodeInfo) -> wire.NodeInfo:
        """Prove ourselves at the peer's door, and it to us. Its info as it is now."""
        this = self._this
        with DoorClient(
            this.context, this.identity.pair, info.address, info.door_port, info.key, this.settings.handshake_s
        ) as door:
            try:
                shown = door.ask(AskCert())
            finally:
                self._reached = door.reached
            if shown.info.node != info.node:
                raise JoinRefused(f"{info.address}:{info.door_port}: expected {info.node}, found {shown.info.node}")
            self._roster.prove(shown.chain, shown.info, info.key, info.address)
            door.ask(AskHello(this.chain(len(shown.chain.roots)), this.info()))
        return self.peer.info

    def _evicted(self, error: Evicted) -> None:
        tombstone = error.data.get("stone")
        if isinstance(tombstone, bytes):  # it counts if it holds, whoever showed it
            self._signals.tombstones_first(self.peer, [tombstone])

    def _lost(self, why: str) -> None:
        self._this.counts.links_cut += 1
        self._signals.link_cut(self.peer, why)

    # what comes over it (in the hub)

    def _received(self, _: bytes, body: bytes) -> None:
        try:
            messages = wire.read_frame(body)
        except wire.BadFrame as error:
            LOG.warning("%s: malformed frame: %s", self.peer.node, error)
            return
        if self.up:
            self._roster.mark_alive(self.peer, self.peer.boot)
        for message in messages:
            self._take(message)

    def _hear(self, message: wire.Message) -> None:
        if isinstance(message, wire.Pong):
            self._signals.ponged(self.peer, message)
        elif isinstance(message, wire.Ping):  # the other side has no link of its own
            self.send(wire.Pong(message.nonce, message.node, self._roster.ping_age(message.node)))
        elif isinstance(message, wire.Goodbye):
            self._roster.goodbye(self.peer, message.boot)
        elif isinstance(message, wire.SignedTombstones) and self.up:
            self._signals.tombstones_shown(self.peer, message, self.send)
        elif isinstance(message, wire.Welcome | wire.SignedTombstones):
            if not self._state.ready():
                self._state.set(message)
        elif isinstance(message, wire.Refused):
            error = from_wire(message.error)
            if not self._state.ready():
                self._state.set_exception(error if isinstance(error, MeshError) else Unreachable(str(error)))
            else:  # it has forgotten us: say hello again
                self._broken("the peer requested a new handshake", False)
