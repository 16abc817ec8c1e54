"""Limits the activity log by age, and by count for each project and kind of actor."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import peewee
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.activity.table import ActivityRow
from nova0.controller.db.store import Store

ROWS = 500  # One transaction deletes at most this many records.
TRIM_EVERY = 100  # The insertion of every record with a multiple of this ID also deletes the surplus of its group.

declare(
    [
        cfg.IntOpt("activity_days", default=90, min=1, help="Days for which records of the activity log are kept."),
        cfg.IntOpt(
            "activity_records",
            default=5000,
            min=100,
            help="Number of records that the activity log keeps for each project and kind of actor. See "
            "docs/how-to/activity.md.",
        ),
    ]
)


def after_insert(row: ActivityRow) -> None:
    """Keep a burst of requests from growing the table until the next hourly run."""
    if row.id % TRIM_EVERY == 0:
        _delete(_surplus(row.project_id, row.actor_kind))


def expire(store: Store, today: float, between: Callable[[], object] = lambda: None) -> None:
    """Delete the old and the surplus records in pieces. Nothing is written if there are none."""
    table: Any = ActivityRow

    def old() -> list[int]:
        query = table.select(table.id).where(table.started_at < today - CONF.activity_days * 86_400)
        return [id for (id,) in query.limit(ROWS).tuples()]

    def crowded() -> list[tuple[str, str]]:
        groups = table.select(table.project_id, table.actor_kind).group_by(table.project_id, table.actor_kind)
        return list(groups.having(peewee.fn.COUNT(table.id) > CONF.activity_records).tuples())

    finders: list[Callable[[], list[int]]] = [old, *(partial(_surplus, *group) for group in store.read(crowded))]
    for find in finders:
        while ids := store.read(find):
            store.write(partial(_delete, ids))
            between()


def _surplus(project_id: str, actor_kind: str) -> list[int]:
    condition = "project_id = ? AND actor_kind = ? ORDER BY id DESC LIMIT ? OFFSET ?"
    rows = ActivityRow.where(condition, project_id, actor_kind, ROWS, CONF.activity_records, names=("id",))
    return [row.id for row in rows]


def _delete(ids: list[int]) -> None:
    if ids:
        ActivityRow.delete().where(ActivityRow.id.in_(ids)).execute()
