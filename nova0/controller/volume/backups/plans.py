"""What a backup plan does with a volume: it takes a snapshot or makes a backup, and deletes its own older ones.
Everything here runs inside a transaction."""

from __future__ import annotations

from typing import Any

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.errors import ApiError
from nova0.controller.volume import snapshots, work
from nova0.controller.volume.backups import backups, sets
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeMessageRow

KINDS = ("snapshot.create", "backup.create")


def delete_failed(plan: BackupPlanRow, volume_id: str, context: RequestContext) -> None:
    """Delete the copies that earlier runs have failed to complete."""
    for one in _made(plan, volume_id):
        if one.status.startswith("error") and not (isinstance(one, VolumeBackupRow) and one.manifest):
            sets.delete(one, context, force=True)


def begin(plan: BackupPlanRow, volume: VolumeRow, name: str, context: RequestContext, **columns: str) -> dict[str, str]:
    """Start a copy with these further columns. Return what is `made` by which `operation`, or the `error`."""
    delete_failed(plan, volume.id, context)
    made: VolumeBackupRow | VolumeSnapshotRow
    try:
        if plan.makes == "backup":  # never an incremental one: its parents could not go
            made = backups.create(volume, context, name=name, force=True)
        else:
            made = snapshots.create(volume, context, name=name, force=True)
    except ApiError as error:  # before anything is written
        return {"error": str(error)}
    type(made).change({"id": made.id}, plan_id=plan.id, **columns)
    [operation] = [one for one in work.under_way(volume.id) if made.id in one.data.values()]
    return {"made": made.id, "operation": operation.uuid}


def rotate(plan: BackupPlanRow, volume_id: str, run: dict[str, Any], context: RequestContext) -> None:
    """Only whole ones count, so none goes before its successor is there. The last is first whatever the clock says."""
    whole = [one for one in _made(plan, volume_id) if one.status == "available"]
    whole.sort(key=lambda one: (run.get("made", "") not in (one.id, one.set_id), -one.created_at))
    for one in whole[plan.rotation :]:
        sets.delete(one, context)


def failure(request_id: str) -> str:
    """Why its operation failed, as members may read it."""
    found = VolumeMessageRow.where("request_id = ?", request_id)
    return str(found[0].text) if found else f"The backup failed. An administrator can search the log for {request_id}."


def _made(plan: BackupPlanRow, volume_id: str) -> list[Any]:
    table = VolumeBackupRow if plan.makes == "backup" else VolumeSnapshotRow
    return table.where("volume_id = ? AND plan_id = ? AND project_id = ?", volume_id, plan.id, plan.project_id)
