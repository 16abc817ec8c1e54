"""Creates, restores and deletes volume backups."""

from __future__ import annotations

from typing import Unpack

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import zones
from nova0.controller.volume import notifications, snapshots, volumes, work
from nova0.controller.volume.backups import backups, records
from nova0.controller.volume.service.labels import Labels
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow


@service_call("volume POST /backups", needs="member", resource="backup")
@transactional
def create(
    caller: Caller,
    volume_id: str,
    *,
    name: str | None = None,
    description: str | None = None,
    snapshot_id: str | None = None,
    incremental: bool = False,
    force: bool = False,
    container: str | None = None,
    zone: str | None = None,
    properties: dict[str, str] | None = None,
) -> VolumeBackupRow:
    volume = volumes.get(volume_id, caller.context)
    if zone and not zones.exists(zone):
        raise BadRequest(f"Availability zone '{zone}' is invalid.")
    return backups.create(
        volume,
        caller.context,
        snapshot=snapshots.get(snapshot_id, caller.context) if snapshot_id else None,
        incremental=incremental,
        force=force,
        container=container,
        zone=zone or volume.zone,
        properties=properties or {},
        name=name,
        description=description,
    )


@service_call("volume PUT /backups/{id}", needs="member", resource="backup")
@transactional
def update(caller: Caller, backup_id: str, **labels: Unpack[Labels]) -> VolumeBackupRow:
    row = backups.get(backup_id, caller.context)
    work.change(row, **labels)
    return row


@service_call("volume DELETE /backups/{id}", needs="member", resource="backup")
@transactional
def delete(caller: Caller, backup_id: str) -> None:
    backups.delete(backups.get(backup_id, caller.context))


@service_call("volume POST /backups/{id}/action os-force_delete", needs="admin", resource="backup")
@transactional
def force_delete(caller: Caller, backup_id: str) -> None:
    backups.delete(backups.get(backup_id, caller.context), force=True)


@service_call("volume POST /backups/{id}/restore", needs="member", resource="backup")
@transactional
def restore(caller: Caller, backup_id: str, *, volume_id: str | None = None, name: str | None = None) -> VolumeRow:
    """Restore the backup over an existing volume, or into a new one."""
    caller.project_id  # noqa: B018 - It raises if the caller has no project.
    row = backups.get(backup_id, caller.context)
    if volume_id:
        volume = volumes.get(volume_id, caller.context)
        backups.restore_over(row, volume, caller.context)
    else:
        name = name or row.volume["name"] or f"restore_backup_{row.id}"
        volume = backups.restore_new(row, caller.context, name=name, description=row.volume["description"])
    return volume


@service_call("volume POST /backups/{id}/action os-reset_status", needs="admin", resource="backup")
@transactional
def reset_status(caller: Caller, backup_id: str, status: str) -> None:
    row = backups.get(backup_id, caller.context)
    if status == "available" and (not row.manifest or work.of_backup(row.id, "backup.create")):
        raise BadRequest(f"Invalid backup: {row.id} is incomplete and cannot be reset to available.")
    work.change(row, status=status)
    notifications.add("backups.reset_status.end", row)


@service_call("volume POST /backups/import_record", needs="admin", resource="backup")
def import_record(caller: Caller, backup_service: str, backup_url: str) -> VolumeBackupRow:
    caller.project_id  # noqa: B018 - It raises if the caller has no project.
    if backup_service != records.SERVICE:
        raise BadRequest(f"Invalid backup record: nova0 can import only records from {records.SERVICE}.")
    found = records.read(caller.services.state_dir, backup_url)
    return caller.store.write(lambda: records.take_up(*found, caller.context))
