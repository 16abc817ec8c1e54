"""What a program is told of nodes: what is believed of one, what it is seen as, who called."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

import msgspec


class Status(StrEnum):
    """What this node believes of a peer."""

    UNKNOWN = "unknown"  # not heard since our own start; nothing is concluded from it
    UP = "up"
    SUSPECT = "suspect"  # heartbeats missed; being probed
    DOWN = "down"
    LEFT = "left"  # said goodbye
    # The peer has no protocol in common with this node. Only `Member` has this status: inside the mesh and in gossip,
    # where release 0.1.0 would not understand it, such a peer is DOWN.
    INCOMPATIBLE = "incompatible"

    @property
    def phrase(self) -> str:
        """Return the words that follow a node's name in a message, such as "is down" or "has left"."""
        return "has left" if self is Status.LEFT else f"is {self}"


class Member(msgspec.Struct, kw_only=True):
    """One node of the cluster as seen from here."""

    node: str  # "<host>/<process>", e.g. "lab1/host"
    host: str
    roles: tuple[str, ...]
    topics: tuple[str, ...]
    address: str  # host:port of its RPC socket
    version: str
    status: Status
    beat_age_s: float | None  # seconds since last sign of life; None before the first
    load: int = 0  # calls it is working on
    detail: str = ""  # why it is not up: stopped, event loop blocked, cut link; and who says so
    quarantine: str = ""  # why it is given no new work: two machines use its key
    wrong_topics: tuple[str, ...] = ()  # offered though its certificate does not allow it: nobody asks it there
    protocol: int = 1  # The highest protocol that the node announces.


class Caller(msgspec.Struct, frozen=True, kw_only=True):
    """Who is calling, as certified; given by `Bus.caller()` inside a method."""

    node: str
    host: str
    roles: tuple[str, ...]
    request_id: str
    context: dict[str, Any] = {}
    operator: str = ""  # whose order it is, where `roles` has operator
