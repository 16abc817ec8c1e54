"""Follows health issues from poll to poll, and decides when their changes become a message."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable

from msgspec import Struct
from msgspec.structs import replace

from nova0.alerting.message import Item, Message

SETTLE_S = 30.0  # A change is announced when it has lasted this long, together with all other changes.
MAX_WAIT_S = 45.0  # While further changes keep arriving, the message waits for them until this time.
QUIET_S = 900.0  # An issue that stays away for this long is forgotten, and an expected one is announced after it.
FLAPPING_AFTER = 3  # An issue flaps from this appearance on, and then ends only after QUIET_S.


class Record(Struct, kw_only=True):
    item: Item
    is_present: bool = True
    is_announced: bool = False
    appearances: int = 1


class Tracker:
    """Changes `records` in place. They can be saved and loaded, and all waits begin again in a new process."""

    def __init__(self, records: dict[str, Record]) -> None:
        self.records = records
        self._changed_at = dict.fromkeys(records, time.monotonic())

    def update(self, found: Iterable[Item], expected: Collection[str] = ()) -> tuple[bool, Message | None]:
        """Take the current issues, and return whether the records must be saved and the message that is due.

        `expected` has the IDs of the issues that usually end by themselves, such as those of a rebooting host.
        """
        now, before = time.monotonic(), self._summary()
        current = {item.id: item for item in found}
        for id, item in current.items():
            self._note_present(item, now, is_expected=id in expected)
        for id in self.records.keys() - current.keys():
            self._note_absent(id, now)
        message = self._announce(now, expected)
        return self._summary() != before, message

    def _summary(self) -> dict[str, tuple[bool, bool, int, str]]:
        """Leave out the texts, which can contain a figure that changes at each poll."""
        return {
            id: (one.is_present, one.is_announced, one.appearances, one.item.key) for id, one in self.records.items()
        }

    def _note_present(self, item: Item, now: float, *, is_expected: bool) -> None:
        record = self.records.get(item.id)
        continues = record is not None and (record.is_present or record.is_announced)
        item = replace(item, since=record.item.since if record and continues else time.time())
        if record is None:
            self.records[item.id], self._changed_at[item.id] = Record(item=item), now
            return
        if not record.is_present:
            record.appearances += not is_expected and record.appearances < FLAPPING_AFTER
            record.is_present, self._changed_at[item.id] = True, now
        elif now - self._changed_at[item.id] >= QUIET_S:
            record.appearances = 1
        record.item = item

    def _note_absent(self, id: str, now: float) -> None:
        record = self.records[id]
        if record.is_present:
            record.is_present, record.item = False, replace(record.item, until=time.time())
            self._changed_at[id] = now
        elif not record.is_announced and now - self._changed_at[id] >= QUIET_S:
            del self.records[id], self._changed_at[id]

    def _announce(self, now: float, expected: Collection[str]) -> Message | None:
        waits: dict[str, float] = {}
        for id, record in self.records.items():
            age_s, flaps = now - self._changed_at[id], record.appearances >= FLAPPING_AFTER
            if record.is_announced and not record.is_present and (not flaps or age_s >= QUIET_S):
                waits[id] = age_s
            elif not record.is_announced and record.is_present and (id not in expected or age_s >= QUIET_S):
                waits[id] = MAX_WAIT_S if flaps else age_s  # It may never last long enough.
        if not waits or max(waits.values()) < (SETTLE_S if min(waits.values()) else MAX_WAIT_S):
            return None
        changed = _by_urgency(self.records[id] for id in waits)
        for record in changed:
            record.is_announced = record.is_present
        return Message(
            began=tuple(_shown(one) for one in changed if one.is_present),
            ended=tuple(_shown(one) for one in changed if not one.is_present),
        )

    def announced(self) -> Message | None:
        """Return a message with all open issues, for a destination that is new."""
        began = tuple(
            replace(_shown(one), until=None) for one in _by_urgency(self.records.values()) if one.is_announced
        )
        return Message(began=began) if began else None

    def reminder(self) -> Message | None:
        """Return a reminder of the announced issues that are still present."""
        began = tuple(_shown(one) for one in _by_urgency(self.records.values()) if one.is_announced and one.is_present)
        return Message(began=began, is_reminder=True) if began else None


def _by_urgency(records: Iterable[Record]) -> list[Record]:
    """Put dead machines first, because a title names only one issue, and a short text only a few."""
    return sorted(records, key=lambda one: one.item.check not in ("controller", "liveness"))


def _shown(record: Record) -> Item:
    return replace(record.item, flapping=record.appearances >= FLAPPING_AFTER)
