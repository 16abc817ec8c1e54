"""Changes of a moment, by who may learn of them."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TypeVar

from nova0.controller.specs import registry

K = TypeVar("K")
Kind = str  # A service declares its kinds in `ServiceSpec.events`.
EVERYONE, ADMINS = "*", "!"  # audiences, beside the id of a project or user
MOST_IDS = 100
MOST_ENTRIES = 256  # of a batch; past them everyone reads that kind again

Ids = set[str] | None  # None: all of the kind


def change(kind: Kind, audience: str, id: str = "") -> str:
    """As a value of `Topic.CHANGES`. Without an id it is about all of the kind."""
    return f"{kind} {id} {audience}"


class Batch:
    """Bounded, however much is noted."""

    def __init__(self) -> None:
        self._ids: dict[tuple[str, str], Ids] = {}  # by kind and audience; that of ADMINS has all

    def __bool__(self) -> bool:
        return bool(self._ids)

    @classmethod
    def of_everything(cls) -> Batch:
        """In place of what was lost."""
        made = cls()
        made.note(None)
        return made

    def note(self, value: str | None) -> None:
        """What `change` made; None: anything may have changed."""
        if value is None:
            for one in registry.events():
                self._add(one.kind, ADMINS if one.is_for_admins else EVERYONE, None)
        else:
            kind, id, audience = value.split(" ", 2)
            self._add(kind, audience, {id} if id else None)

    def take_in(self, other: Batch) -> None:
        for (kind, audience), ids in other._ids.items():
            self._add(kind, audience, ids)

    def _add(self, kind: str, audience: str, ids: Ids) -> None:
        _join(self._ids, (kind, ADMINS), ids)
        if (kind, audience) not in self._ids and len(self._ids) >= MOST_ENTRIES:
            audience, ids = EVERYONE, None
        _join(self._ids, (kind, audience), ids)


def seen(batches: Iterable[Batch], audiences: dict[str, Collection[str]]) -> dict[str, Ids]:
    """By kind, what these batches hold for one who belongs to those audiences of each kind."""
    found: dict[str, Ids] = {}
    for batch in batches:
        for kind, mine in audiences.items():
            for audience in mine:
                if (kind, audience) in batch._ids:
                    _join(found, kind, batch._ids[kind, audience])
    return found


def _join(into: dict[K, Ids], key: K, ids: Ids) -> None:
    known = into.setdefault(key, set())
    if known is not None and ids is not None:
        known |= ids
    if known is None or ids is None or len(known) > MOST_IDS:
        into[key] = None
