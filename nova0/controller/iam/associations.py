"""Records which instance profile a server has, and who attached it."""

from __future__ import annotations

import secrets
from pathlib import Path

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.store import Store
from nova0.controller.iam import entities
from nova0.controller.iam.tables import EntityRow

KIND = "association"


def create(server: InstanceRow, profile: EntityRow, user_id: str) -> EntityRow:
    """Associate a profile with a server that has none. The association outlives the profile, as on AWS."""
    return EntityRow.create(
        id=f"iip-assoc-{secrets.token_hex(9)[:17]}",
        project_id=server.project_id,
        kind=KIND,
        folded=server.uuid,
        name=server.uuid,
        data={"profile": profile.id, "arn": entities.arn(profile), "user": user_id},
    )


def of(server: InstanceRow) -> EntityRow | None:
    return entities.find(server.project_id, KIND, server.uuid) if server.deleted_at is None else None


def delete(row: EntityRow) -> None:
    """Delete an association, which revokes all keys that were issued for it."""
    row.delete_instance()


def sweep(store: Store, state_dir: Path) -> None:
    """Remove the associations of deleted servers."""
    live = InstanceRow.select(InstanceRow.uuid).where(InstanceRow.deleted_at.is_null())
    store.write(lambda: EntityRow.delete().where(EntityRow.kind == KIND, EntityRow.name.not_in(live)).execute())
