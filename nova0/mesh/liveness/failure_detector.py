"""Who is suspected, and what is done about it: the suspect is probed, and others are asked whether they hear it.
When one counts as down is decided in suspicion.py.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

from gevent.event import Event

from nova0.mesh import wire
from nova0.mesh.calls.server import CallServer
from nova0.mesh.liveness.suspicion import Suspicion, Verdict
from nova0.mesh.liveness.topology import Topology
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.peer_link import Links
from nova0.mesh.membership.roster import Roster
from nova0.system.clock import until_next

TICK_S, CALM_TICK_S = 0.2, 0.5  # between two looks at who is silent: with somebody in doubt, and else
WITNESSES = 3  # others asked of a suspect
PROBED = 50  # suspects dialled at once
FRESH_S = 1.5  # a witness that heard the suspect this recently keeps it from going down


class FailureDetector:
    def __init__(
        self, roster: Roster, links: Links, call_server: CallServer, topology: Topology, suspicion: Suspicion
    ) -> None:
        self._roster, self._links, self._call_server = roster, links, call_server
        self._topology, self._suspicion = topology, suspicion
        self._nonce = 0
        self._doubt = Event()  # a peer's connection broke
        self._probing = 0  # suspects dialled in this tick
        self._linked: list[str] | None = None  # peers this node has links to, in this tick

    def link_cut(self, peer: Peer, why: str) -> None:
        if peer.watched and peer.status is Status.UP:
            self._apply(self._suspicion.suspect(peer, time.monotonic(), why))

    def caller_cut(self, peer: Peer) -> None:
        """Its connection to here broke."""
        if peer.status is Status.UP:
            peer.cut_at = time.monotonic()
            self._suspicion.look_at(peer)
            self._doubt.set()

    def session_established(self, peer: Peer) -> None:
        peer.cut_at = None
        self._topology.reach(peer)

    def ponged(self, peer: Peer, pong: wire.Pong) -> None:
        """A witness answered about a suspect (a pong of its own is life by itself)."""
        suspect = self._roster.peers.get(pong.node)
        if suspect is None or suspect.status is not Status.SUSPECT or pong.age_s is None:
            return
        if pong.age_s < FRESH_S:
            suspect.suspect_at = time.monotonic()
            suspect.detail = f"reachable from {peer.node}, but not from this node"

    def run(self) -> None:
        """A look at who is silent, several times a second, until its greenlet is ended."""
        while True:
            # The first tick comes before any wait, because only the gap between two ticks reveals a local stall.
            self._probing, self._linked = 0, None
            for verdict in self._suspicion.tick(time.monotonic(), self._roster.peers.values()):
                self._apply(verdict)
            self._doubt.wait(TICK_S if self._suspicion.restless else until_next(CALM_TICK_S))
            self._doubt.clear()

    def _apply(self, verdict: Verdict) -> None:
        if verdict.status is not None:
            self._roster.become(verdict.peer, verdict.status, verdict.detail)
        if verdict.probe:
            self._probe(verdict.peer)

    def _probe(self, peer: Peer) -> None:
        self._nonce += 1
        self._send(peer, wire.Ping(self._nonce))
        if peer.link is None:
            self._probing += 1
        if self._probing <= PROBED and not self._links.to(peer).up:
            self._links.to(peer).hurry()
        asked = 0
        for other in self._witnesses(peer):
            asked += self._send(other, wire.Ping(self._nonce, peer.node))
            if asked == WITNESSES:
                break

    def _send(self, peer: Peer, message: wire.Message) -> bool:
        """Over our link, else over the one it dialled to here."""
        return (peer.link is not None and peer.link.send(message)) or self._call_server.send(peer, message)

    def _witnesses(self, suspect: Peer) -> Iterator[Peer]:
        """Who may have heard it: its neighbours on the ring first, for they listen to it; then who is linked."""
        peers = self._roster.peers
        if self._linked is None:
            self._linked = [p.node for p in peers.values() if p.link is not None and p.link.up]
        for name in dict.fromkeys((*self._topology.neighbours(suspect.node), *self._linked)):
            other = peers.get(name)
            if other is not None and other is not suspect and other.status is Status.UP:
                yield other
