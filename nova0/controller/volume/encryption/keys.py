"""The keys of encrypted volumes, as the store has them: wrapped. Everything here runs inside a transaction.

Whatever holds a copy of a volume's bytes, as a clone or a backup, has a row of its own with the same key, and releases
that when it goes. So a key is gone with the last of them, and nothing is counted. Snapshots go by their volume's row:
a volume that has some must never get another key. None stands for "not encrypted" throughout.
"""

from __future__ import annotations

from nova0.controller.volume.tables import VolumeKeyRow


def share(key_id: str | None) -> str | None:
    """The id of a new row with the same key."""
    if key_id is None:
        return None
    made: str = VolumeKeyRow.create(wrapped=VolumeKeyRow.known("id", key_id).wrapped).id
    return made


def release(key_id: str | None) -> None:
    """One that is gone is no error."""
    if key_id is not None:
        VolumeKeyRow.delete().where(VolumeKeyRow.id == key_id).execute()


def are_same(one: str | None, other: str | None) -> bool:
    """Whether bytes that were written with the one are read with the other."""
    if one is None or other is None:
        return one == other
    return bool(VolumeKeyRow.known("id", one).wrapped == VolumeKeyRow.known("id", other).wrapped)
