"""Remembers the servers whose host has a newer state than the database. Call these functions in a transaction.

A host learns of commits from heartbeats, so it trusts a database that lacks only the last moment, as after a promotion.
A guest's generation then is the only sign, and the host's next report erases it. `nova0 store accept` needs this mark.
"""

from __future__ import annotations

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import FactRow

_PREFIX = "outdated server "


def mark(uuid: str) -> None:
    FactRow.put(name=_PREFIX + uuid, value=True)


def is_marked(uuid: str) -> bool:
    return FactRow.one("name", _PREFIX + uuid) is not None


def forget(uuids: set[str]) -> None:
    """Remove the marks of these servers, which have been reconciled, and of all deleted servers."""
    for row in FactRow.where("name LIKE ?", f"{_PREFIX}%"):
        uuid = row.name.removeprefix(_PREFIX)
        if uuid in uuids or not InstanceRow.where("uuid = ? AND deleted_at IS NULL", uuid, names=("uuid",)):
            row.delete_instance()
