"""The keys of encrypted volumes, as the store has them: wrapped. Everything here runs inside a transaction.

Whatever holds a copy of a volume's bytes, as a clone or a backup, has a row of its own with the same key, and releases
that when it goes. So a key is gone with the last of them, and nothing is counted. Snapshots go by their volume's row:
a volume that has some must never get another key. None stands for "not encrypted" throughout.
"""

from __future__ import annotations

from nova0.controller.volume.tables import VolumeKeyRow

LUKS2_WRAPPED_LENGTH = 96  # A wrapped key has this many hex digits with the LUKS2 tag, and 80 without it.


def promise() -> str:
    """The id of a row for a new key. The conductor fills it, since only that has the key-encryption key."""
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


def some_wrapped() -> list[str]:
    """Enough to tell whether a key-encryption key is this store's: an imported backup may have another cloud's."""
    found = VolumeKeyRow.select(VolumeKeyRow.wrapped).where(VolumeKeyRow.wrapped != "").distinct().limit(1000)
    return [row.wrapped for row in found]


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
