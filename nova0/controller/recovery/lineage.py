"""Tells whether a database descends from a backup. After a restore, it does not descend from the later backups."""

from __future__ import annotations

from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE, Connection

_FACT = "undone_periods"  # Each has the time of a backup and the time at which it was restored.
MAX_PERIODS = 10


def record_restore(made_at: float) -> None:
    """Record, in a transaction on the backup, that everything since its creation is being undone."""
    periods = [*_periods(), [made_at, now()]]
    if len(periods) > MAX_PERIODS:
        periods[:2] = [[min(periods[0][0], periods[1][0]), max(periods[0][1], periods[1][1])]]
    FactRow.put(name=_FACT, value=periods)


def descends_from_backup(replaced: Connection, made_at: float) -> bool:
    """Return whether `replaced` is a later state of the backup on which the current transaction runs."""
    with replaced.bound():
        was_undone = any(start < made_at < end for start, end in _periods())
    return not was_undone and replaced.commit_mark() >= DATABASE.commit_mark()


def _periods() -> list[list[float]]:
    row = FactRow.one("name", _FACT)
    return list(row.value) if row else []
