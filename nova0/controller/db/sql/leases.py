"""Leases: of the processes on one store, one at a time does a piece of work. In a closure of `Store.write`; times are
seconds of the store's steady clock."""

from __future__ import annotations

from nova0.controller.db.operation_tables import LeaseRow
from nova0.controller.db.sql.connection import DATABASE

_TAKE = (
    'INSERT INTO lease (name, holder, "until") VALUES (?, ?, ?) ON CONFLICT (name) DO UPDATE '
    'SET holder = excluded.holder, "until" = excluded."until" WHERE lease."until" <= ? RETURNING 1'
)


def take(name: str, holder: str, until: float, *, ended_by: float) -> bool:
    """Whether `holder` has it now: where nobody had, or the last one's time was over at `ended_by`."""
    return bool(DATABASE.rows(_TAKE, (name, holder, until, ended_by)))


def renew(name: str, holder: str, until: float) -> bool:
    """False where another has taken it since; that its time was over meanwhile does no harm."""
    return bool(LeaseRow.change({"name": name, "holder": holder}, until=until))
