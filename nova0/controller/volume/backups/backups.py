"""Making, restoring and deleting backups. Everything here runs inside a transaction, and raises ApiError."""

from __future__ import annotations

from typing import Any

from nova0.controller.conductor import cancellation
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.volume import attachments, notifications, quotas, types, usage, volumes, work
from nova0.controller.volume.backups import kept
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow, VolumeSnapshotRow

RESTORING = "restoring-backup"
LONGEST_CHAIN = 1000


def get(backup_id: str, context: RequestContext) -> VolumeBackupRow:
    """Raises NotFound, also for another project's."""
    row = VolumeBackupRow.one("id", backup_id)
    if row is None or not context.can_see(row.project_id):
        raise NotFound.of("Backup", backup_id)
    return row


def chain(row: VolumeBackupRow) -> list[VolumeBackupRow]:
    """It, its parent, and so on to a full one."""
    found = [row]
    while found[-1].parent_id:
        found.append(VolumeBackupRow.known("id", found[-1].parent_id))
    return found


def create(
    volume: VolumeRow,
    context: RequestContext,
    *,
    snapshot: VolumeSnapshotRow | None = None,
    incremental: bool = False,
    force: bool = False,
    **columns: Any,
) -> VolumeBackupRow:
    """It is `creating`, and its source `backing-up`. `force`: also of a volume that is in use."""
    work.refuse_if_lun(volume, "backups")
    source = snapshot or volume
    if snapshot and snapshot.volume_id != volume.id:
        raise BadRequest(f"Invalid volume: Snapshot {snapshot.id} does not belong to volume {volume.id}.")
    work.require(source, "be backed up", "available", *(["in-use"] if force and not snapshot else []))
    row = VolumeBackupRow(project_id=volume.project_id, user_id=context.user_id, volume_id=volume.id, **columns)
    row.snapshot_id, row.size_gb = snapshot.id if snapshot else None, source.size_gb
    row.data_at, row.store = snapshot.created_at if snapshot else row.created_at, kept.default_store()
    if incremental:
        if context.project_id != volume.project_id:
            raise BadRequest(
                "Invalid backup: only the volume's project can create incremental backups. Make a full backup."
            )
        row.parent_id = _parent(row, volume).id
    if not row.is_managed:
        quotas.check_backup(row.project_id, row.size_gb)
    row.key_id = keys.share(volume.key_id)
    row.volume = {name: getattr(volume, name) for name in ("name", "description", "type_id", "properties")}
    row.volume |= {"bootable": source.bootable, "image_properties": source.image_properties}
    row = VolumeBackupRow.create(**row.__data__)
    work.change(source, status="backing-up")
    work.begin("backup.create", row, context, backup_id=row.id, snapshot_id=row.snapshot_id, copy=new_id())
    return row


def _parent(row: VolumeBackupRow, volume: VolumeRow) -> VolumeBackupRow:
    """The project's latest backup of that volume, of those whose bytes are not younger than the new one's."""
    for one in VolumeBackupRow.where(
        "volume_id = ? AND project_id = ? AND store = ? AND status IN ('available', 'restoring') AND data_at <= ? "
        "AND NOT is_managed ORDER BY data_at DESC, created_at DESC LIMIT 1",
        *(volume.id, row.project_id, row.store, row.data_at),
    ):
        if len(chain(one)) >= LONGEST_CHAIN:
            raise BadRequest(
                f"Invalid backup: the incremental chain has reached {LONGEST_CHAIN} backups: make a full one."
            )
        return one
    raise BadRequest("Invalid backup: No backups available to do an incremental backup: make a full one first.")


def delete(row: VolumeBackupRow, *, force: bool = False) -> None:
    """It is gone at once, and its bytes soon after. `force`: also while it is made."""
    if not force:
        work.require(row, "be deleted", "available", "error")
    if VolumeBackupRow.select().where(VolumeBackupRow.parent_id == row.id).exists():
        raise BadRequest(f"Invalid backup: Incremental backups exist for backup {row.id}: delete them first.")
    if work.of_backup(row.id, "backup.restore"):
        raise BadRequest(
            f"Invalid backup: Backup {row.id} is being restored: wait for the restore, or delete the target volume."
        )
    for operation in work.of_backup(row.id, "backup.create"):
        cancellation.turn_back(operation, "the backup was deleted")
    for status, event in (("deleting", "start"), ("deleted", "end")):
        row.status = status
        notifications.add(f"backup.delete.{event}", row)
    usage.close(row)
    row.delete_instance()
    release(row)


def release(row: VolumeBackupRow) -> None:
    """Its key, and its bytes unless an imported record names them too."""
    keys.release(row.key_id)
    others = VolumeBackupRow.select().where(VolumeBackupRow.stored_as == row.stored_as, VolumeBackupRow.id != row.id)
    if row.stored_as and not others.exists():
        kept.remove_later(row.store, row.stored_as)


def restore_new(
    row: VolumeBackupRow,
    context: RequestContext,
    *,
    status: str = RESTORING,
    hints: dict[str, Any] | None = None,
    **wanted: Any,
) -> VolumeRow:
    """Into a new volume of the caller's project; `wanted` as for `volumes.record`. Unless one is named it has the type
    that the backup's volume had, where the project may still use that."""
    work.require(row, "be restored", "available")
    had = [one for one in types.everything() if one.id == row.volume["type_id"] and types.is_usable(one, context)]
    wanted["volume_type"] = wanted.get("volume_type") or (had[0].id if had else None)
    wanted["size_gb"] = wanted.get("size_gb") or row.size_gb
    volume = volumes.record(context, **wanted)
    if types.is_encrypted(types.of(volume.type_id)) != (row.key_id is not None):
        need = "an encrypted type" if row.key_id else "a type that is not encrypted"
        raise BadRequest(f"Invalid input received: backup {row.id} must be restored to a volume of {need}.")
    types.refuse_other_encryption(types.of(volume.type_id), row.key_id)
    keys.release(volume.key_id)
    work.change(volume, key_id=keys.share(row.key_id))
    _begin(row, volume, context, status, is_new=True, hints=hints or {})
    return volume


def restore_over(row: VolumeBackupRow, volume: VolumeRow, context: RequestContext) -> None:
    work.require(row, "be restored", "available")
    work.refuse_if_lun(volume, "restores", "Restore into a new volume.")
    work.require(volume, "be restored to", "available", "error_restoring")
    work.refuse_while_copied(volume)
    work.refuse_if_read_only(volume)
    if attachments.of_volume(volume.id):
        raise BadRequest(f"Invalid volume: Volume {volume.id} is attached: detach it first.")
    if not keys.are_same(row.key_id, volume.key_id):
        raise BadRequest(
            f"Invalid volume: Volume {volume.id} and the backup are not encrypted with the same key: restore into a "
            "new volume."
        )
    _begin(row, volume, context, is_new=False, status_before=volume.status)


def restore_with_server(row: VolumeBackupRow, volume: VolumeRow, server_id: str, context: RequestContext) -> None:
    """Overwrite an attached volume. The caller has stopped its server, and keeps it stopped."""
    _begin(row, volume, context, is_new=False, status_before=volume.status, server_id=server_id)


def _begin(
    row: VolumeBackupRow, volume: VolumeRow, context: RequestContext, status: str = RESTORING, **data: Any
) -> None:
    if volume.size_gb < row.size_gb:
        raise BadRequest(
            f"Invalid volume: Volume size {volume.size_gb}GB is too small to restore a backup of {row.size_gb}GB."
        )
    work.change(row, status="restoring")
    work.change(volume, status=status)
    work.begin("backup.restore", volume, context, notified=row, backup_id=row.id, copy=new_id(), **data)
