"""Chooses the live migrations that even out the measured load of hosts.

A host's load is the higher of its CPU share and its memory share. Each step makes the move that most reduces the load
of the busiest host that can be relieved.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from functools import cache
from typing import NamedTuple

from nova0.objects.diagnostics import GuestLoad

MAX_MOVES = 50
MAX_MEMORY_SHARE = 0.9  # A move never fills a destination's memory beyond this share.
MIN_GAIN = 0.02  # A smaller improvement is not worth a migration.


@dataclass(frozen=True, kw_only=True)
class Host:
    name: str
    cpus: int
    memory_mb: int
    cpus_used: float
    memory_used_mb: int
    movable: dict[str, GuestLoad] = field(default_factory=dict)  # The servers that may leave, by ID.

    @property
    def cpu_share(self) -> float:
        return max(0.0, self.cpus_used) / max(self.cpus, 1)

    @property
    def memory_share(self) -> float:
        return max(0, self.memory_used_mb) / max(self.memory_mb, 1)

    @property
    def load(self) -> float:
        return max(self.cpu_share, self.memory_share)

    def plus(self, guest: GuestLoad, sign: int = 1) -> Host:
        """Return the host as it would be with a guest, or without it if `sign` is -1."""
        cpus, memory_mb = self.cpus_used + sign * guest.cpus, self.memory_used_mb + sign * guest.memory_mb
        return replace(self, cpus_used=cpus, memory_used_mb=memory_mb)


class Move(NamedTuple):
    server_id: str
    source: str
    destination: str


def plan(
    hosts: list[Host], destinations: Callable[[str], Collection[str]], threshold: float
) -> tuple[list[Move], list[Host]]:
    """Return the moves in order, and the hosts afterwards.

    `destinations` returns the hosts that may take a server. Only hosts whose loads differ by at least `threshold`
    exchange servers, and no server moves twice.
    """
    now, moves, allowed = {one.name: one for one in hosts}, list[Move](), cache(destinations)
    while len(moves) < MAX_MOVES and (move := _best_move(list(now.values()), allowed, threshold)):
        source = now[move.source]
        others = dict(source.movable)
        guest = others.pop(move.server_id)
        now[move.source] = replace(source.plus(guest, -1), movable=others)
        now[move.destination] = now[move.destination].plus(guest)
        moves.append(move)
    return moves, list(now.values())


def _best_move(hosts: list[Host], allowed: Callable[[str], Collection[str]], threshold: float) -> Move | None:
    ordered = sorted(hosts, key=lambda one: (one.load, one.name))
    for source in reversed(ordered):
        targets = [one for one in ordered if one is not source and source.load - one.load >= threshold]
        options = []
        for server_id, guest in source.movable.items():
            relieved = source.plus(guest, -1).load
            if not targets or source.load - relieved < MIN_GAIN:
                continue
            fitting = (one.plus(guest) for one in targets if one.name in allowed(server_id))
            target = min(
                (one for one in fitting if one.memory_share <= MAX_MEMORY_SHARE), key=lambda one: one.load, default=None
            )
            if target and source.load - target.load >= MIN_GAIN:
                options.append((max(relieved, target.load), guest.memory_mb, Move(server_id, source.name, target.name)))
        if options:
            return min(options)[2]
    return None
