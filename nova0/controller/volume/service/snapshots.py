"""Creates, updates and deletes volume snapshots."""

from __future__ import annotations

from typing import Unpack

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import BadRequest
from nova0.controller.volume import snapshots, volumes, work
from nova0.controller.volume.service.labels import Labels
from nova0.controller.volume.tables import VolumeSnapshotRow


@service_call("volume POST /snapshots", needs="member", resource="snapshot")
@transactional
def create(
    caller: Caller,
    volume_id: str,
    *,
    name: str | None = None,
    description: str | None = None,
    properties: dict[str, str] | None = None,
    force: bool = False,
) -> VolumeSnapshotRow:
    """Start to take a snapshot. `force` allows it while the volume is in use."""
    volume = volumes.get(volume_id, caller.context)
    return snapshots.create(
        volume, caller.context, name=name, description=description, properties=properties, force=force
    )


@service_call("volume GET /snapshots/{id}", needs="reader", resource="snapshot")
def get(caller: Caller, snapshot_id: str) -> VolumeSnapshotRow:
    return caller.store.read(lambda: snapshots.get(snapshot_id, caller.context))


@service_call("volume PUT /snapshots/{id}", needs="member", resource="snapshot")
@transactional
def update(caller: Caller, snapshot_id: str, **labels: Unpack[Labels]) -> VolumeSnapshotRow:
    row = snapshots.get(snapshot_id, caller.context)
    work.change(row, **labels)
    return row


@service_call("volume DELETE /snapshots/{id}", needs="member", resource="snapshot")
@transactional
def delete(caller: Caller, snapshot_id: str) -> None:
    snapshots.delete(snapshots.get(snapshot_id, caller.context), caller.context)


@service_call("volume POST /snapshots/{id}/action os-force_delete", needs="admin", resource="snapshot")
@transactional
def force_delete(caller: Caller, snapshot_id: str) -> None:
    snapshots.delete(snapshots.get(snapshot_id, caller.context), caller.context, force=True)


@service_call("volume POST /snapshots/{id}/action os-reset_status", needs="admin", resource="snapshot")
@transactional
def reset_status(caller: Caller, snapshot_id: str, status: str) -> None:
    work.change(snapshots.get(snapshot_id, caller.context), status=status)


@service_call("volume POST /snapshots/{id}/action os-update_snapshot_status", needs="member", resource="snapshot")
@transactional
def update_status(caller: Caller, snapshot_id: str, status: str, progress: str | None = None) -> None:
    row = snapshots.get(snapshot_id, caller.context)
    follows = {"creating": ("creating", "available", "error"), "deleting": ("deleting", "error_deleting")}
    if status not in follows.get(row.status, ()) or work.under_way(row.volume_id):
        raise BadRequest(f"Invalid snapshot: {row.id} is {row.status} and cannot be set to {status}.")
    work.change(row, status=status, progress=progress)
