"""Adds the beginning and the end of each alert to the activity log."""

from __future__ import annotations

from collections.abc import Mapping

from nova0.alerting.message import Item
from nova0.alerting.tracker import Record
from nova0.controller.db.activity import records, subjects
from nova0.controller.db.activity.subjects import Subject


def record_changes(before: Mapping[str, Record], after: Mapping[str, Record]) -> None:
    """Compare the tracker's stored records with its current ones, in the transaction that saves the latter."""
    old, new = _announced(before), _announced(after)
    for action, some, others in (("alert.end", old, new), ("alert.begin", new, old)):
        for item in (item for id, item in some.items() if id not in others):
            subject = Subject("server", item.server) if item.server else Subject("host", name=item.host)
            records.add(action, subjects.looked_up(subject), is_private=True, detail=item.title or item.what)


def _announced(tracked: Mapping[str, Record]) -> dict[str, Item]:
    return {id: one.item for id, one in tracked.items() if one.is_announced}
