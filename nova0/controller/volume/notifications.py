"""Notifications of volumes, snapshots, backups, with Cinder's names and plain payloads. Inside a store closure."""

from __future__ import annotations

import datetime

from nova0.controller.notifications import outbox
from nova0.controller.volume.tables import Stored, VolumeBackupRow, VolumeRow


def add(event_type: str, row: Stored) -> None:
    """It names no host: members read it."""
    if isinstance(row, VolumeRow) and row.is_migration_target:
        return
    payload = {
        "tenant_id": row.project_id,
        "user_id": row.user_id,
        "display_name": row.name,
        "status": row.status,
        "metadata": row.properties,
        "created_at": datetime.datetime.fromtimestamp(row.created_at, datetime.UTC).isoformat(),
    }
    if isinstance(row, VolumeRow):
        payload |= {"volume_id": row.id, "size": row.size_gb, "volume_type": row.type_id}
        payload |= {"availability_zone": row.zone, "snapshot_id": row.snapshot_id}
    elif isinstance(row, VolumeBackupRow):
        payload |= {"backup_id": row.id, "volume_id": row.volume_id, "size": row.size_gb, "parent_id": row.parent_id}
        payload |= {"snapshot_id": row.snapshot_id, "fail_reason": row.fail_reason}
    else:
        payload |= {"snapshot_id": row.id, "volume_id": row.volume_id, "volume_size": row.size_gb}
    outbox.write(event_type, "volume", row.project_id, payload)
