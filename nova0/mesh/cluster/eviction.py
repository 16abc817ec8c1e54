"""What a node does with tombstones: hear of them, pass them on, cut off those they name.

A new one goes to every peer at once, who passes it on; a difference in count or digest, at a handshake or
in a heartbeat, makes two nodes show each other all they hold.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Any

import gevent

from nova0.mesh import wire
from nova0.mesh.calls.server import CallServer
from nova0.mesh.casts.pubsub import PubSub
from nova0.mesh.errors import JoinRefused
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.streams.sockets import StreamSockets
from nova0.mesh.trust.certificate import Tombstone
from nova0.mesh.trust.epochs import Epochs
from nova0.mesh.trust.keys import key_name, key_text
from nova0.mesh.trust.tombstones import eviction_text
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
DIFFER_S = 1.0  # sets may differ for so long (a push is under way) before they are shown
SHOW_AGAIN_S = 60.0  # at most, between two tries with a peer that stays of another opinion
QUIET_S = 10.0  # not listened to, after tombstones that do not hold


class Eviction:
    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        call_server: CallServer,
        pubsub: PubSub,
        streams: StreamSockets,
        signals: Signals,
        epochs: Epochs,
    ) -> None:
        self._this, self._roster, self._signals, self._epochs = this, roster, signals, epochs
        self._call_server, self._pubsub, self._streams = call_server, pubsub, streams
        self._set = roster.tombstones
        self._differs: dict[str, tuple[float, float]] = {}  # node -> (when to show ours, pause after that)
        self._quiet: dict[str, float] = {}  # node -> until when
        self._at_work: set[str] = set()
        self._renewed = (0, 0)  # (tombstones, generation of signers) when they were last looked through

    def evict(self, bodies: list[bytes]) -> list[Tombstone]:
        """Said by somebody on this machine. The new ones, after they took effect here. Raises JoinRefused."""
        new, wrong = self._set.merge(bodies)
        self._act(new)
        if wrong:
            raise JoinRefused(wrong)
        return new

    def compare(self, peer: Peer, hello: wire.Hello) -> wire.SignedTombstones | None:
        """At a handshake, before anything is served: None when our sets agree, else what it must see first."""
        mine = self._set.summary
        if hello.tombstone_digest == mine:
            return None
        if hello.tombstones:
            self.merge(peer, hello.tombstones)
        if hello.met == mine.digest:
            return None  # each has seen all of the other
        return self._all(ask=True)

    def receive(
        self, peer: Peer, message: wire.SignedTombstones, answer: Callable[[wire.SignedTombstones], Any]
    ) -> None:
        """Over a link that is up (in the hub). One message of a peer at a time; the heartbeats mend what is passed
        over."""
        if peer.node not in self._at_work:
            self._at_work.add(peer.node)
            gevent.spawn(self._take, peer, message, answer)

    def compare_digest(self, peer: Peer, theirs: wire.TombstoneDigest) -> None:
        """What a peer's heartbeat says of its set (in the hub)."""
        if theirs == self._set.summary:
            self._differs.pop(peer.node, None)
            return
        now = time.monotonic()
        due, pause = self._differs.setdefault(peer.node, (now + DIFFER_S, 2 * DIFFER_S))
        if now >= due:
            self._differs[peer.node] = now + pause, min(SHOW_AGAIN_S, 2 * pause)
            self._send(self._all(ask=True), [peer])

    def save(self) -> None:
        """Write what could not be written before; on a controller see to it that others believe what is held.
        Run now and then."""
        identity = self._this.identity
        held = len(self._set), identity.signers.generation
        try:
            if self._set.unsaved:
                offload(self._set.save)
            if held != self._renewed and identity.can_sign:
                self._set.renew(identity.signer())
            self._renewed = held
        except OSError as error:
            LOG.debug("%s: tombstones still not written: %s", self._this.node, error)

    def _take(self, peer: Peer, message: wire.SignedTombstones, answer: Callable[[wire.SignedTombstones], Any]) -> None:
        try:
            self.merge(peer, message.tombstones)
            if message.ask and message.tombstone_digest != self._set.summary:
                answer(self._all(ask=False))
        finally:
            self._at_work.discard(peer.node)

    def merge(self, peer: Peer, bodies: list[bytes]) -> None:
        """A peer shows these. Forged ones cost a few signatures each ten seconds."""
        now = time.monotonic()
        if now < self._quiet.get(peer.node, 0.0):
            return
        new, wrong = self._set.merge(bodies)
        if wrong:
            self._quiet = {node: until for node, until in self._quiet.items() if until > now}
            self._quiet[peer.node] = now + QUIET_S
            self._this.refusals.note(peer.info.address, f"{peer.node} sent an invalid tombstone: {wrong}")
        self._act(new)

    def _act(self, new: list[Tombstone]) -> None:
        """They are on disk and count; now their effect. Does not block."""
        if not new:
            return
        here = self._this.node
        for tombstone in new[:8]:
            LOG.warning("%s: %s (key %s)", here, eviction_text(tombstone), key_name(tombstone.key))
        if len(new) > 8:
            LOG.warning("%s: and %d more: `nova0 evict --list`", here, len(new) - 8)
        others = list(self._roster.peers.values())
        went = self._roster.evict()
        self._send(
            wire.SignedTombstones(self._set.summary, [self._set.signed_one(tombstone.key) for tombstone in new]), others
        )
        for peer in went:
            self._epochs.forget(peer.node)
            self._differs.pop(peer.node, None)
            if peer.link is not None:
                peer.link.evict(peer.detail)
        users = {key_text(tombstone.key) for tombstone in new}  # also of a machine that has another key now
        self.cut(went, users)
        mine = self._set.of(self._this.identity.chain)
        if mine is not None:
            self._signals.evicted(mine)

    def cut(self, peers: list[Peer], users: set[str]) -> None:
        """Nothing more goes to these peers and keys (as User-Ids), nothing is heard of them."""
        for part in (self._pubsub, self._call_server, self._streams):
            part.evict(peers, users)

    def _send(self, message: wire.SignedTombstones, peers: list[Peer]) -> None:
        self._call_server.send_to(message, [p for p in peers if p.link is None or not p.link.send(message)])

    def _all(self, *, ask: bool) -> wire.SignedTombstones:
        return wire.SignedTombstones(self._set.summary, self._set.signed(), ask)
