"""Puts the parts of a node together: who asks whom, and who is told what by whom. What a part decides is in its own
file; see DESIGN.md.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from itertools import product
from pathlib import Path
from typing import Any

import zmq

from nova0.mesh import wire
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.client import CallClient
from nova0.mesh.calls.delegated_calls import DelegatedCalls
from nova0.mesh.calls.server import CallServer
from nova0.mesh.casts import pubsub
from nova0.mesh.casts.audience import Audience, shielded
from nova0.mesh.cluster import machine_key_rotation
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.cluster.handshake import SessionHandshake
from nova0.mesh.cluster.member_view import MemberView
from nova0.mesh.cluster.mesh_agent import MeshAgent
from nova0.mesh.cluster.presence import Presence
from nova0.mesh.cluster.signer_rotation import SignerRotation
from nova0.mesh.cluster.store_adoption import StoreAdoption
from nova0.mesh.errors import Incompatible
from nova0.mesh.liveness.chores import Chores
from nova0.mesh.liveness.liveness import Liveness
from nova0.mesh.members import Status
from nova0.mesh.membership.admission import Admission
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.peer_files import PeerFiles
from nova0.mesh.membership.peer_finder import PeerFinder
from nova0.mesh.membership.peer_link import Links
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.metrics.server import MetricsServer
from nova0.mesh.metrics.telemetry import Telemetry
from nova0.mesh.settings import MeshSettings
from nova0.mesh.streams import sockets
from nova0.mesh.transport.door import Door
from nova0.mesh.transport.listeners import Listeners
from nova0.mesh.transport.loop_watchdog import LoopWatchdog
from nova0.mesh.transport.monitor import ListenerMonitor
from nova0.mesh.transport.zap import RPC, ZapHandler, limit, serve_curve
from nova0.mesh.trust import identity
from nova0.mesh.trust.certificate import Tombstone
from nova0.mesh.trust.operators import Operators
from nova0.mesh.trust.stores import Stores
from nova0.mesh.trust.tokens import TokenStore
from nova0.mesh.trust.tombstones import COME_BACK, eviction_text, refuse_if_out

LOG = logging.getLogger(__name__)


def _unobserved(*call: Any) -> AbstractContextManager[object]:
    return nullcontext()


class NodeParts:
    """Those that need sockets exist from `make` on, the others from the beginning."""

    def __init__(self, settings: MeshSettings) -> None:
        self.settings, self.host, self.node = settings, settings.host, settings.node
        state_dir = Path(settings.state_dir)
        self.identity = identity.load(state_dir)
        if self.identity.certificate.host != settings.host:
            raise Incompatible(
                f"{state_dir}: this machine joined as {self.identity.certificate.host}, not {settings.host}: use that "
                "name, or empty the directory and join again"
            )
        self.dispatcher = dispatch.Dispatcher(self.node)
        self.tasks = self.dispatcher.watched
        # Each call on the local socket runs in this context, which gets the UID, PID, method and arguments.
        self.observe_local_call: Callable[[int, int, str, Any], AbstractContextManager[object]] = _unobserved
        this = self.this = ThisNode(settings, self.identity, lambda: self.dispatcher.topics)
        self.counts, self.info, self.chain = this.counts, this.info, this.chain
        self.loop_watchdog = LoopWatchdog(self.node, settings.stall_ms, self.counts.stalled)
        self.roster = Roster(self.identity, self.node, settings.peers, settings.speaks)
        self.peer_files = PeerFiles(self.roster, self.node, state_dir / "peers", settings.peers)
        refuse_if_out(self.identity)
        self.stores = Stores(self.identity, settings.process)
        self.admission = Admission(this, self.roster, settings.token_store or TokenStore(state_dir))
        self.operators = Operators(self.identity, self.roster.tombstones, self.node)
        self.signals = Signals()
        self.links = Links(this, self.roster, self.signals)
        self.audience = Audience(self.counts)
        self.view = MemberView(this, self.roster, self.stores, lambda: self.call_server.running)
        self.roster.on_change.append(self._changed)
        self.stores.epochs.on_leader.append(self._leader_changed)
        self.opened: list[ZapHandler | Door | ListenerMonitor | sockets.StreamSockets] = []
        listen = settings.metrics_listen
        self.metrics_server = MetricsServer(listen, lambda: self.telemetry.listener_families()) if listen else None

    @property
    def boot(self) -> int:
        """Number of this start; 0 before it."""
        return self.this.boot

    @property
    def address(self) -> str:
        """Where others find this node; "" before `start`."""
        return self.this.address

    @property
    def out(self) -> str:
        """Why this machine was evicted from the cluster, if it was."""
        return self.this.out

    def make(self) -> None:
        """From the lowest to the highest: each is given those it asks, and `signals` for what goes up. Raises Busy
        when a port is taken; what was `opened` is then still to be closed."""
        rpc, pub, inbox, stream = self._bind()
        this, roster, links, signals, stores = self.this, self.roster, self.links, self.signals, self.stores
        self.rpc_monitor = ListenerMonitor(
            this.context, rpc, this.refusals, gone=lambda *which: self.call_server.gone(*which)
        )
        self.opened.append(self.rpc_monitor)
        self.streams = sockets.StreamSockets(this, roster, links, stream)
        self.opened.append(self.streams)
        server = self.call_server = CallServer(this, rpc, roster, self.dispatcher, self.operators, stores, signals)
        casts = self.pubsub = pubsub.PubSub(this, pub, inbox, roster, self.dispatcher, self.audience, signals)
        client = self.call_client = CallClient(this, roster, links, server)
        self.delegated_calls = DelegatedCalls(this, roster, client, self.view.members)
        self.peer_finder = PeerFinder(this, roster, links)

        liveness = self.liveness = Liveness(this, roster, links, server, client, casts, signals)
        presence = self.presence = Presence(
            this, roster, self._listeners, (server, casts, self.streams), self.peer_finder, liveness
        )
        eviction = self.eviction = Eviction(this, roster, server, casts, self.streams, signals, stores.epochs)
        rotation = self.key_rotation = machine_key_rotation.MachineKeyRotation(
            this, roster, client, server, eviction, presence
        )
        self.signer_rotation = SignerRotation(this, roster, client, stores, eviction, rotation)
        self.store_adoption = StoreAdoption(this, roster, client, stores)
        handshake = self.handshake = SessionHandshake(
            this, roster, stores, self.admission, casts, liveness, eviction, self.signer_rotation
        )
        telemetry = self.telemetry = Telemetry(this, self.dispatcher, roster, server, casts, self.streams)
        self.dispatcher.add(
            MeshAgent(telemetry, self.operators, stores, eviction, rotation, self.signer_rotation, self.view)
        )
        self.chores = Chores(
            self.node,
            self.zap,
            loops=(*liveness.loops, self.peer_finder.seeds),
            soon=liveness.soon,
            each_second=(
                rotation.look, *liveness.each_second, self.peer_finder.siblings, self.door.sweep, client.remind,
                eviction.save, self.peer_files.save_if_due, stores.save_if_due,
            ),
        )  # fmt: skip

        signals.hello, signals.accept_hello = handshake.hello, handshake.accept_hello
        signals.session_established, signals.heartbeat = handshake.session_established, handshake.heartbeat
        signals.tombstones_shown, signals.tombstones_first = eviction.receive, eviction.merge
        signals.evicted = self._go_out
        signals.chore_due = self.chores.due

    def _bind(self) -> tuple[zmq.Socket[bytes], zmq.Socket[bytes], zmq.Socket[bytes] | None, zmq.Socket[bytes]]:
        """The sockets others dial: for calls, for casts, a controller's inbox, for streams."""
        this, s, pair = self.this, self.settings, self.identity.pair
        self.zap = ZapHandler(this.context, self.roster.admits, this.refusals)  # before any server socket
        self.opened.append(self.zap)
        rpc = this.context.socket(zmq.ROUTER)
        serve_curve(rpc, pair, RPC)
        limit(rpc, most_bytes=wire.MAX_FRAME_BYTES, handshake_s=s.handshake_s)
        rpc.setsockopt(zmq.ROUTER_MANDATORY, 1)
        rpc.setsockopt(zmq.SNDHWM, s.queue)
        pub, inbox = pubsub.sockets(this)
        stream = this.context.socket(zmq.ROUTER)
        serve_curve(stream, pair, RPC)
        sockets.prepare(stream, s.handshake_s)
        stream.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self._listeners = Listeners(s, rpc, pub, inbox, stream, self._open_door)
        this.ports = self._listeners.ports
        return rpc, pub, inbox, stream

    def _open_door(self, port: int) -> Door:
        s, this = self.settings, self.this
        self.door = Door(this.context, self.identity.pair, s.listen, port, self.admission, this.refusals, s.handshake_s)
        self.opened.append(self.door)
        return self.door

    def _changed(self, peer: Peer, old: Status) -> None:
        if self.this.running:
            self.streams.peer_changed(peer)

    def _leader_changed(self, node: str) -> None:
        """Route calls to the new leader, and have the agents fetch their state as after a controller's restart."""
        self.roster.version += 1
        if self.this.running and (peer := self.roster.peers.get(node)) is not None:
            for changed in self.view.on_change:
                shielded(changed, self.roster.member(peer), Status.UNKNOWN)
            for missed, topic in product(self.audience.on_gap, self.dispatcher.topics):
                shielded(missed, topic, node)

    # who is told what by whom

    def stop_watching(self) -> None:
        self.chores.stop()
        self.liveness.topology.stop()

    def _go_out(self, tombstone: Tombstone) -> None:
        """This machine was evicted: it serves nobody and asks nobody, and says why to whoever asks here."""
        this = self.this
        self.key_rotation.look()  # another process of this machine may have changed the key
        if this.out or self.roster.tombstones.of(self.identity.chain) is None:
            return
        this.out = f"{eviction_text(tombstone)}. {COME_BACK}"
        LOG.error("%s: %s", self.node, this.out)
        self.call_server.shut()
        self.stop_watching()
        self.presence.hide()
        for peer in self.roster.peers.values():
            if peer.link is not None:
                peer.link.evict(this.out)
            self.streams.cut(peer.node, this.out)
            self.roster.become(peer, Status.UNKNOWN, "this machine was evicted")
        self.pubsub.evict(list(self.roster.peers.values()), set())
