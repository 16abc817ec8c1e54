"""Which node a call goes to: the one that is named, or the least loaded that answers its topic."""

from __future__ import annotations

import random

from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.server import CallServer
from nova0.mesh.errors import ProtocolMismatch, Unreachable
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer, wrong_text
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode

MOST_WRONG_NAMED = 3  # wrong servers named in one error
MOST_KNOWN = 1000  # pairs of topic and host whose members are remembered between calls


class Balancer:
    def __init__(self, this: ThisNode, roster: Roster, call_server: CallServer) -> None:
        self._node, self._host = this.node, this.host
        self._roster, self._call_server = roster, call_server
        self._agents = call_server.dispatcher.agents
        self._known_by: dict[tuple[str, str | None], list[Peer]] = {}
        self._known_at = -1

    def target(self, topic: str, host: str | None, node: str | None = None) -> str:
        """The node a call would go to now. Raises Unreachable."""
        peer = self.choose(topic, host, node)
        return self._node if peer is None else peer.node

    def choose(self, topic: str, host: str | None, node: str | None = None, tried: tuple[str, ...] = ()) -> Peer | None:
        """The peer, or None for this node. One that has proved itself is certified to answer the topic; of another
        that is looked at before anything is sent to it (`Link`). Raises Unreachable."""
        roster = self._roster
        if node is not None:
            if node == self._node:
                return None
            peer = roster.peers.get(node)
            if peer is None:
                self._refuse_evicted(node, None)
                raise Unreachable(f"{node}: no such node is known here; see `nova0 agents`")
            if why := roster.not_asked(peer, topic):
                raise Unreachable(why)
            return _alive(peer)
        here = topic in self._agents or topic == dispatch.MESH
        if here and host in (None, self._host) and self._node not in tried and not self._call_server.leaving:
            if host is not None:
                return None
            candidates: list[Peer | None] = [None]
        else:
            candidates = []
        known = self._known(topic, host)
        if len(known) == 1 and known[0].status is Status.UP and not candidates and not tried:
            return known[0]
        candidates += [p for p in known if p.status is Status.UP and p.node not in tried]
        if candidates:
            random.shuffle(candidates)  # equals share the work evenly
            return min(candidates, key=lambda p: self._call_server.running if p is None else self.load_of(p))
        maybe = [p for p in known if p.status in (Status.SUSPECT, Status.UNKNOWN) and p.node not in tried]
        if maybe:
            return maybe[0]
        where = f"{topic}@{host}" if host else topic
        if known:
            return _alive(known[0], where)
        self._refuse_evicted(None, host)
        wrong = [p for p in roster.peers.values() if topic in p.wrong and host in (None, p.info.host)]
        message = "; ".join(f"{p.node} {wrong_text(p)}" for p in wrong[:MOST_WRONG_NAMED])
        raise Unreachable(f"{where}: no such agent is known here{': ' if message else '; see `nova0 agents`'}{message}")

    def _refuse_evicted(self, node: str | None, host: str | None) -> None:
        for gone in self._roster.gone.values():
            if node == gone.node or (host is not None and host == gone.info.host):
                raise Unreachable(f"{node or host}: {gone.detail}")

    def _known(self, topic: str, host: str | None) -> list[Peer]:
        """Who answers to that; looked up anew when the roster has changed. Whose proof does not hold any more, and
        whom nobody but an announcement tells of, only where there is no other."""
        roster = self._roster
        if roster.version != self._known_at:
            self._known_at = roster.version
            self._known_by.clear()
        known = self._known_by.get((topic, host))
        if known is None:
            if len(self._known_by) >= MOST_KNOWN:  # names may come from a person's command line
                self._known_by.clear()
            found = [
                p
                for p in (roster.peers.values() if host is None else roster.peers.of_host(host))
                if (topic in p.info.topics or topic == dispatch.MESH)
                and (host is not None or p.info.key not in roster.quarantined)
                and (topic == dispatch.MESH or not self._call_server.is_replaced(p.node))
            ]
            sure = [p for p in found if p.listed and (p.chain is not None or p.certificate is None)]
            known = self._known_by[topic, host] = sorted(sure or found, key=lambda p: p.chain is None)
        return known

    def load_of(self, peer: Peer) -> int:
        """What it said of itself, or what we alone have given it since."""
        return max(peer.load, len(peer.link.pending) if peer.link is not None else 0)


def _alive(peer: Peer, where: str = "") -> Peer:
    if peer.incompatible:
        raise ProtocolMismatch(f"{where or peer.node}: {peer.detail}")
    if peer.status in (Status.DOWN, Status.LEFT):
        raise Unreachable(
            f"{where or peer.node}: {peer.node} {peer.status.phrase}: {peer.detail or 'shut down cleanly'}"
        )
    return peer
