"""A link comes up: what each side tells of itself, and what the two must agree on before anything is served -
cluster, protocol, tombstones, one store.
"""

from __future__ import annotations

import time
from dataclasses import dataclass

import gevent

from nova0.mesh import wire
from nova0.mesh.casts.pubsub import PubSub
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.cluster.signer_rotation import SignerRotation
from nova0.mesh.errors import Evicted, Incompatible, ProtocolMismatch, Unreachable
from nova0.mesh.liveness.liveness import Liveness
from nova0.mesh.members import Status
from nova0.mesh.membership.admission import Admission
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust.stores import StoreClaim, Stores


@dataclass(eq=False)
class SessionHandshake:
    """A handshake speaks of everything that two nodes must agree on, and so knows the parts that keep it."""

    this: ThisNode
    roster: Roster
    stores: Stores
    admission: Admission
    pubsub: PubSub
    liveness: Liveness
    eviction: Eviction
    signer_rotation: SignerRotation
    conflict: str = ""  # why another controller and this one refuse each other, if one does

    def hello(self, met: bytes | None = None) -> wire.Hello:
        """`met`: the peer asked to see our tombstones before it serves us."""
        this = self.this
        s = this.settings
        return wire.Hello(
            this.identity.cluster,
            this.info(),
            self.roster.tombstone_digest,
            s.store_id,
            s.commit_mark(),
            self.stores.adoption if this.is_controller else None,
            [] if met is None else self.roster.tombstones.signed(),
            met or b"",
            self.pubsub.publisher.sent(),
            s.epoch,
        )

    def accept_hello(
        self, key: bytes, address: str, hello: wire.Hello
    ) -> tuple[Peer, wire.Welcome | wire.SignedTombstones]:
        """A known key says hello at the RPC socket. Raises MeshError to refuse it. SignedTombstones in place of
        Welcome: it must show its tombstones and see ours first."""
        this = self.this
        if hello.cluster != this.identity.cluster:
            raise Incompatible(f"{this.node}: {hello.info.node} belongs to another cluster")
        self._same_store(hello.info, hello.store_id)
        peer = self.admission.admit_known(key, address, hello.info)
        self._check_protocol(peer, hello.info)
        first = self.eviction.compare(peer, hello)
        if this.out or not self.roster.admits(key):
            raise Evicted(this.out or f"{hello.info.node} was evicted from the cluster")
        if first is not None:
            return peer, first
        self.roster.mark_alive(peer, hello.info.boot)
        if this.is_controller:  # what it casts comes to the inbox, over a way it makes anew with each handshake
            self.pubsub.subscriber.compare_marks(peer, hello.marks)
        doubt = self._look_at_store(peer, hello)
        peer.cut_at = None
        self.liveness.topology.reach(peer)
        s = this.settings
        adoption = self.stores.adoption if this.is_controller else None
        members = self.liveness.gossip.introduction()
        welcome = wire.Welcome(
            this.info(), self.roster.tombstone_digest, s.store_id, s.commit_mark(),
            members, adoption, doubt,
            self.pubsub.publisher.sent(), this.identity.signers.age, s.epoch,
        )  # fmt: skip
        return peer, welcome

    def session_established(self, peer: Peer, welcome: wire.Welcome) -> None:
        """Our Hello was answered: the link is up. Raises MeshError where nothing may be asked over it."""
        this = self.this
        if not this.running:
            raise Unreachable(f"{this.node}: stopping")
        self._check_protocol(peer, welcome.info)
        self._same_store(welcome.info, welcome.store_id)
        assert peer.chain is not None
        self.roster.prove(peer.chain, welcome.info, peer.info.key, peer.info.address)
        self.roster.mark_alive(peer, welcome.info.boot)
        self._look_at_store(peer, welcome)
        peer.doubt = welcome.doubt if this.is_controller else ""
        if peer.watched:
            self.pubsub.connect(peer)
            if not this.is_controller:
                self.pubsub.subscriber.compare_marks(peer, welcome.marks)
        self.liveness.gossip.merge_introduction(peer, welcome.members)
        self.liveness.heartbeats.send_soon()
        if welcome.trust not in ((0, 0), this.identity.signers.age):
            gevent.spawn(self.signer_rotation.compare, peer)

    def heartbeat(self, peer: Peer, heartbeat: wire.Heartbeat) -> None:
        """It says whether what was agreed on still holds."""
        self.eviction.compare_digest(peer, heartbeat.tombstone_digest)
        if peer.is_controller and heartbeat.commit_mark:
            self.stores.marked(peer.node, heartbeat.boot, heartbeat.commit_mark)

    def _check_protocol(self, peer: Peer, info: wire.NodeInfo) -> None:
        """Mark the peer as incompatible and raise ProtocolMismatch if it has no protocol in common with this node."""
        if why := wire.apart(self.this.node, self.this.settings.speaks, peer.node, info.speaks):
            peer.heard_at = time.monotonic()
            self.roster.become(peer, Status.DOWN, why, incompatible=True)
            raise ProtocolMismatch(why)

    def _look_at_store(self, peer: Peer, message: wire.Hello | wire.Welcome) -> str:
        """A controller's handshake says which store is behind it. Returns what speaks against it."""
        if not peer.is_controller:
            return ""
        store = message.store_id, message.commit_mark, message.adoption
        return self.stores.check_claim(StoreClaim(peer.node, message.info.boot, *store, message.epoch))

    def _same_store(self, info: wire.NodeInfo, store_id: str) -> None:
        this = self.this
        mine = this.settings.store_id
        if mine and store_id and mine != store_id:
            self.conflict = (
                f"{this.node} and {info.node} are controllers of one cluster with different databases ({mine[:8]} "
                f"here, {store_id[:8]} there): stop one, point both at one database, or run `nova0 store accept` on "
                "the one with the correct database"
            )
            raise Incompatible(self.conflict)
