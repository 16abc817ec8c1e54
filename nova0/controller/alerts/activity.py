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
        for item in (item for key, item in some.items() if key not in others):
            subject = Subject("server", item.server) if item.server else Subject("host", name=item.host)
            records.add(action, subjects.looked_up(subject), is_private=True, detail=item.what)


def _announced(tracked: Mapping[str, Record]) -> dict[tuple[str, str, float], Item]:
    """Return the open alerts. Their keys omit the ID, which a new release may derive differently."""
    items = (one.item for one in tracked.values() if one.is_announced)
    return {(item.check, item.server or item.host, item.since): item for item in items}
