"""Remembers the servers whose hosts may have a newer state than the database.

A host learns of commits from heartbeats, so it trusts a database that lacks only the last moment, as after a promotion.
A guest's generation then is the only sign, and the host's next report erases it. `nova0 store accept` needs this mark.
A marked server also gets no new host before the others have said that they lack it (`operations/duplicates.py`).
Call these functions in a transaction.
"""

from __future__ import annotations

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, FactRow, OperationRow
from nova0.controller.db.sql.connection import DATABASE

_PREFIX = "outdated server "


def mark(uuid: str) -> None:
    FactRow.put(name=_PREFIX + uuid, value=True)


def mark_unfinished() -> None:
    """Mark the servers whose operations are unfinished in this copy, because the original may have finished them."""
    query = f"SELECT subject FROM operation WHERE state IN {UNFINISHED} AND subject IN (SELECT uuid FROM instance)"  # noqa: S608
    for (uuid,) in DATABASE.rows(query):
        mark(uuid)
    for (data,) in DATABASE.rows(f"SELECT data FROM operation WHERE state IN {UNFINISHED}"):  # noqa: S608
        state = OperationRow.data.python_value(data)
        for uuid in filter(None, (state.get("server_id"), *state.get("server_ids", ()))):
            mark(uuid)  # A workflow may have created or moved it.


def is_marked(uuid: str) -> bool:
    return FactRow.one("name", _PREFIX + uuid) is not None


def forget(uuids: set[str]) -> None:
    """Remove the marks of these servers, which have been reconciled, and of all deleted servers."""
    for row in FactRow.where("name LIKE ?", f"{_PREFIX}%"):
        uuid = row.name.removeprefix(_PREFIX)
        if uuid in uuids or not InstanceRow.where("uuid = ? AND deleted_at IS NULL", uuid, names=("uuid",)):
            row.delete_instance()
