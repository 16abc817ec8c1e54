"""Liveness of compute hosts as the mesh sees it; Nova keeps a heartbeat column for this."""

from __future__ import annotations

import time

from nova0.controller.hosts.status import HostStatus
from nova0.mesh.bus import Bus, Member, Status
from nova0.rpcapi.compute import ComputeAPI

LOOK_S = 0.5  # between two looks at all members
_ALIVE = (Status.UP, Status.SUSPECT)
GONE = (Status.DOWN, Status.LEFT, Status.INCOMPATIBLE)
_BEST_FIRST = (*_ALIVE, Status.UNKNOWN, Status.INCOMPATIBLE, Status.DOWN, Status.LEFT)

TAKEOVER_GRACE_S = 10.0  # Hosts need this long to find a new leader.


class HostLiveness:
    """Answers `services.Hosts` from the members of the mesh that carry the compute topic."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._alive: set[str] = set()
        self._looked_at = -1e9
        self._answering: tuple[float, int, set[str]] = (-1e9, 0, set())  # when, at which `changes`
        self.changes = 0  # grows whenever the mesh says that a member came, went or fell silent
        self._doubts_until = 0.0
        bus.on_member(self._changed)

    def doubt_failures(self, seconds: float) -> None:
        """Treat hosts that seem down as unknown for a while, because it may be this controller that was cut off."""
        self._doubts_until = time.monotonic() + seconds

    def alive(self) -> set[str]:
        """Hosts with a compute agent that is alive, for those who ask of many hosts: one look at all members twice
        a second, and what changed in between."""
        if time.monotonic() - self._looked_at >= LOOK_S:
            self._looked_at = time.monotonic()
            self._alive = {m.host for m in self._bus.members() if ComputeAPI.topic in m.topics and m.status in _ALIVE}
        return set(self._alive)

    def all(self) -> list[HostStatus]:
        """One entry per host that was ever known, the best of its compute nodes. Who is shown as up here is
        `alive` from then on: a client that has seen it come may boot on it at once. Likewise, a host that is shown as
        down is no longer `alive`, even if the mesh has not announced that because the host is flapping."""
        best: dict[str, Member] = {}
        for member in self._bus.members():
            if ComputeAPI.topic in member.topics:
                known = best.get(member.host)
                if known is None or _rank(member) < _rank(known):
                    best[member.host] = member
        if come := {host for host, member in best.items() if member.status in _ALIVE} - self._alive:
            self._alive |= come
            self.changes += 1
        if gone := {host for host, member in best.items() if member.status in GONE} & self._alive:
            self._alive -= gone
            self.changes += 1
        is_sure = time.monotonic() >= self._doubts_until
        return [
            _status(member, self._bus.host) if is_sure or member.status is not Status.DOWN else unknown_status(host)
            for host, member in best.items()
        ]

    def status_of(self, host: str) -> HostStatus:
        """What is believed of `host` now; a host not seen since our start is `unknown`."""
        for status in self.all():
            if status.host == host:
                return status
        return unknown_status(host)

    def is_alive(self, host: str) -> bool:
        at, changes, answering = self._answering
        if changes != self.changes or time.monotonic() - at >= LOOK_S:
            changes = self.changes
            answering = {status.host for status in self.all() if status.alive}
            self._answering = time.monotonic(), changes, answering
        return host in answering

    def evicted(self) -> dict[str, tuple[str, float]]:
        return self._bus.evicted_hosts()

    def is_down(self, host: str) -> bool:
        """Known to be down or gone; False while nothing is known."""
        if host in self.alive():  # asked for each call that fails: no look at thousands of members for one
            return False
        return self.status_of(host).status in GONE

    def _changed(self, member: Member, before: Status) -> None:
        self.changes += 1
        if ComputeAPI.topic in member.topics:
            if member.status in _ALIVE:
                self._alive.add(member.host)
            else:
                self._alive.discard(member.host)


def unknown_status(host: str) -> HostStatus:
    return HostStatus(
        host=host, alive=False, status=Status.UNKNOWN, age_s=None, detail="no heartbeat since the controller started"
    )


def _rank(member: Member) -> int:
    return _BEST_FIRST.index(member.status)


def _status(member: Member, own: str) -> HostStatus:
    return HostStatus(
        host=member.host,
        alive=member.status in (Status.UP, Status.SUSPECT) and not member.quarantine,
        status=member.status,
        age_s=member.beat_age_s,
        detail=member.detail,
        is_own=member.host == own,
    )
