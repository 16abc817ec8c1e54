"""The members of the cluster as people and applications are shown them, this node included."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from nova0.mesh.casts.audience import shielded
from nova0.mesh.members import Member, Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust.stores import Stores


class MemberView:
    """`load()`: calls at work here. `on_change`: callback(member, the status it had)."""

    def __init__(self, this: ThisNode, roster: Roster, stores: Stores, load: Callable[[], int]) -> None:
        self._this, self._roster, self._stores, self._load = this, roster, stores, load
        self.on_change: list[Callable[[Member, Status], None]] = []
        roster.on_reported_change.append(self._changed)

    def members(self) -> list[Member]:
        return [self._me(), *map(self._with_doubt, self._roster.members())]

    def _with_doubt(self, member: Member) -> Member:
        """A controller on whose word this node destroys nothing is shown so here, too, not by that controller only."""
        doubt = self._stores.doubt(member.node)
        if not doubt:
            return member
        detail = f"{member.detail} {self._this.node} refuses destructive calls from this controller: {doubt}".strip()
        return msgspec.structs.replace(member, detail=detail)

    def _me(self) -> Member:
        this, info = self._this, self._this.info()
        held = self._roster.quarantined.get(info.key, "")
        return Member(
            node=this.node,
            host=this.host,
            roles=info.roles,
            topics=info.topics,
            address=f"{info.address}:{info.rpc_port}",
            version=info.version,
            status=Status.UP if this.running else Status.LEFT,
            beat_age_s=0.0,
            load=self._load() if this.running else 0,
            quarantine=held,
            detail=f"in quarantine: {held}" if held else "",
            protocol=info.speaks[1],
        )

    def _changed(self, peer: Peer, old: Status) -> None:
        member = self._roster.member(peer)
        for callback in self.on_change:
            shielded(callback, member, old)
