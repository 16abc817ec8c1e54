"""Records on their way to a host, held to what that host will take: what it would refuse harms only itself.

What a store of an earlier version holds may not fit today's types (`objects.fields`). Inside or outside of a closure.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, TypeVar

import msgspec
from msgspec.structs import replace

from nova0.objects import fields
from nova0.objects.network.topology import NetworkPiece, NetworkView

LOG = logging.getLogger(__name__)
REFUSED = (msgspec.MsgspecError, ValueError, TypeError)
MAX_ACCEPTED = 8192
_accepted: set[int] = set()
T = TypeVar("T", bound=msgspec.Struct)
R = TypeVar("R")


def fitting_view(view: NetworkView) -> NetworkView:
    """The view without neighbours that a host would refuse."""
    kept = tuple(one for one in view.neighbours if _fits(one))
    if len(kept) < len(view.neighbours):
        _tell_once(f"network {view.id}", f"{len(view.neighbours) - len(kept)} of its remote ports were skipped")
    return replace(view, neighbours=kept)


def fitting_piece(piece: NetworkPiece) -> NetworkPiece:
    """Of a view whose neighbours fit. Raises msgspec.ValidationError where the rest does not: a port of that host left
    out would be unplugged."""
    unchecked = tuple(port for port in piece.view.ports if not _fits(port))
    fields.checked(replace(piece, view=replace(piece.view, ports=unchecked, neighbours=())))
    return piece


def each(
    what: str,
    rows: Iterable[R],
    name: Callable[[R], str],
    make: Callable[[R], T],
    check: Callable[[T], T] = fields.checked,
) -> list[T]:
    """What can be made of the rows and fits; of the others a line in the log, once, and nothing else."""
    made: list[T] = []
    for row in rows:
        try:
            made.append(check(make(row)))
        except REFUSED as error:
            _tell_once(f"{what} {name(row)}", f"{type(error).__name__}: {error}")
    return made


def _fits(record: Any) -> bool:
    """Return whether a host would accept a port or neighbour. Each boot sends them again, so results are cached."""
    try:
        digest = hash((type(record), msgspec.msgpack.encode(record)))
        if digest not in _accepted:
            fields.checked(record)
    except REFUSED:
        return False
    if len(_accepted) >= MAX_ACCEPTED:
        _accepted.clear()
    _accepted.add(digest)
    return True


@lru_cache(4096)
def _tell_once(what: str, why: str) -> None:
    LOG.error("%s: the database record failed validation and is not sent to hosts: %s", what, why)
