"""The keys of encrypted volumes, as the store has them: wrapped. Everything here runs inside a transaction.

Whatever holds a copy of a volume's bytes, as a clone or a backup, has a row of its own with the same key, and releases
that when it goes. So a key is gone with the last of them, and nothing is counted. Snapshots go by their volume's row:
a volume that has some must never get another key. None stands for "not encrypted" throughout.
"""

from __future__ import annotations

from collections.abc import Container

from nova0.controller.db.sql.connection import DATABASE, Connection
from nova0.controller.specs import registry
from nova0.controller.volume.tables import VolumeKeyRow

WRAPPED_LENGTH, LUKS2_WRAPPED_LENGTH = 80, 96  # A wrapped key has this many hex digits, without and with the LUKS2 tag.


def promise() -> str:
    """The id of a row for a new key. The conductor fills it, outside the request."""
    made: str = VolumeKeyRow.create(wrapped="").id
    return made


def fill(key_id: str, wrapped: str) -> None:
    """A key that is there stays."""
    VolumeKeyRow.change({"id": key_id, "wrapped": ""}, wrapped=wrapped)


def wrapped(key_id: str) -> str:
    """Empty while it is only promised."""
    return str(VolumeKeyRow.known("id", key_id).wrapped)


def luks_version(key_id: str | None) -> int | None:
    """Return the header format of the volumes that have this key."""
    if key_id is None:
        return None
    return 2 if len(wrapped(key_id)) == LUKS2_WRAPPED_LENGTH else 1


def some_wrapped(store: Connection = DATABASE, tables: Container[str] | None = None) -> list[str]:
    """Return wrapped keys of which the right master key opens at least one. Pass `tables` if the schema may be older.

    A few sealed values suffice. Volumes need many samples, because an imported backup can have another cloud's key.
    """
    queries = {
        table: f"SELECT substr(sealed, 1, {WRAPPED_LENGTH}) FROM {table} WHERE sealed != '' LIMIT 3"  # noqa: S608
        for spec in registry.specs()
        for table in spec.sealed
    } | {"volume_key": "SELECT DISTINCT wrapped FROM volume_key WHERE wrapped != '' LIMIT 1000"}
    for table, query in queries.items():
        if (tables is None or table in tables) and (rows := store.rows(query)):
            return [wrapped for (wrapped,) in rows]
    return []


def share(key_id: str | None) -> str | None:
    """The id of a new row with the same key."""
    if key_id is None:
        return None
    made: str = VolumeKeyRow.create(wrapped=wrapped(key_id)).id
    return made


def release(key_id: str | None) -> None:
    """One that is gone is no error."""
    if key_id is not None:
        VolumeKeyRow.delete().where(VolumeKeyRow.id == key_id).execute()


def are_same(one: str | None, other: str | None) -> bool:
    """Whether bytes that were written with the one are read with the other."""
    if one is None or other is None:
        return one == other
    return wrapped(one) == wrapped(other)
