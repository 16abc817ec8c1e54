"""Keeps new servers from getting the internal IDs of servers that a restored or promoted database does not know.

The ID is part of a guest's name in the hypervisor and of its EC2 ID. Call these functions in a transaction.
"""

from __future__ import annotations

from contextlib import nullcontext
from weakref import WeakKeyDictionary

from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE, Connection

GAP = 10_000
_FACT = "next_server_number"
# A gap is only left while no controller runs, so a connection that finds none at its first check never checks again.
_had_gap: WeakKeyDictionary[Connection, bool] = WeakKeyDictionary()


def leave_gap(replaced: Connection | None = None) -> None:
    """Let the next server's ID be GAP above the IDs that this database, or `replaced`, has used or reserved."""
    with replaced.bound() if replaced else nullcontext():
        number = max(_highest(), _reserved()) + GAP
    FactRow.put(name=_FACT, value=max(number, _reserved()))


def take() -> int | None:
    """Return the ID for the first server after a gap, or None if the database can choose the ID."""
    number = _reserved() if _had_gap.get(connection := DATABASE.current(), True) else 0
    _had_gap.setdefault(connection, bool(number))
    if not number:
        return None
    FactRow.delete().where(FactRow.name == _FACT).execute()
    return number if number > _highest() else None


def _reserved() -> int:
    row = FactRow.one("name", _FACT)
    return int(row.value) if row else 0


def _highest() -> int:
    return int(DATABASE.rows("SELECT coalesce(max(id), 0) FROM instance")[0][0])
