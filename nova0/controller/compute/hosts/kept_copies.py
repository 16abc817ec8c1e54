"""Records the conflicting copies of servers that only an administrator may delete. Call these in a transaction."""

from __future__ import annotations

from nova0.controller.db.compute_tables import KeptCopyRow


def keep(uuid: str, host: str) -> None:
    """Protect a guest from the automatic removal of servers that are placed on another host."""
    KeptCopyRow.insert(instance_uuid=uuid, host=host).on_conflict_ignore().execute()


def is_kept(uuid: str, host: str) -> bool:
    """Return whether the guest is protected."""
    return KeptCopyRow.get_or_none(instance_uuid=uuid, host=host) is not None


def forget(uuid: str, host: str) -> None:
    """End the protection of a guest."""
    KeptCopyRow.delete().where(KeptCopyRow.instance_uuid == uuid, KeptCopyRow.host == host).execute()


def listed() -> list[tuple[str, str]]:
    """Return the server ID and the host of each protected guest."""
    return [(row.instance_uuid, row.host) for row in KeptCopyRow.select()]
