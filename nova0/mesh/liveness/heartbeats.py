"""What a node says of itself each second, and what it makes of what others say."""

from __future__ import annotations

import time

import gevent

from nova0.mesh import wire
from nova0.mesh.calls.server import CallServer
from nova0.mesh.casts.pubsub import PubSub
from nova0.mesh.liveness.gossip import Gossip
from nova0.mesh.liveness.topology import Topology
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.system.clock import until_next

HEARTBEAT_S = 1.0  # from one to the next
INFO_EVERY = 10  # heartbeats
REST_S = 0.05  # between two looks at the heartbeats of very many


class Heartbeats:
    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        pubsub: PubSub,
        call_server: CallServer,
        gossip: Gossip,
        topology: Topology,
        signals: Signals,
    ) -> None:
        self._this, self._roster, self._pubsub, self._call_server = this, roster, pubsub, call_server
        self._gossip, self._topology, self._signals = gossip, topology, signals
        self._number = 0
        self._wanted = False

    def send(self, *, with_info: bool = False) -> None:
        this = self._this
        self._number += 1
        info = this.info() if with_info or self._number % INFO_EVERY == 1 else None
        signal = wire.Heartbeat(
            this.node, this.boot, self._number, this.serial, self._call_server.running, self._pubsub.publisher.marks(),
            self._roster.tombstone_digest, self._gossip.digest(), info, this.settings.commit_mark(),
        )  # fmt: skip
        self._pubsub.publisher.publish(wire.GOSSIP, signal)

    def send_soon(self) -> None:
        """A peer after its handshake hears of us without waiting for the next second."""
        self._wanted = True
        self._signals.chore_due()

    def send_if_wanted(self) -> None:
        if self._wanted:
            self._wanted = False
            self.send()

    def run(self) -> None:
        """One each second, until its greenlet is ended."""
        while True:
            self.send()
            self._topology.count()
            self._pubsub.rest(REST_S if self._topology.many else 0.0)
            gevent.sleep(until_next(HEARTBEAT_S))

    def received_unchanged(self, peer: Peer, number: int) -> None:
        """A heartbeat of one who is up, with nothing in it but its number that its last ones did not say."""
        peer.heard_at, peer.heartbeat = time.monotonic(), number
        if not self._topology.frugal:
            self._topology.reach(peer)

    def received(self, peer: Peer, signal: wire.Signal) -> None:
        if isinstance(signal, wire.Heartbeat):
            if signal.boot != peer.boot:
                if signal.boot > peer.boot and peer.link is not None and not peer.link.up:
                    peer.link.hurry()
                self._roster.check_for_clone(peer, signal.boot)
                return
            self._roster.mark_alive(peer, signal.boot)
            peer.load, peer.heartbeat = signal.load, signal.number
            if signal.info is not None:
                self._roster.update_info(peer, signal.info)
            self._topology.reach(peer)
            self._signals.heartbeat(peer, signal)
            if peer.is_controller and signal.members:
                self._gossip.compare(peer, signal.members)
        elif isinstance(signal, wire.Leaving):
            self._roster.goodbye(peer, signal.boot)
        elif isinstance(signal, wire.MemberUpdate):
            self._gossip.merge_reports(peer, signal.members, whole=False)
