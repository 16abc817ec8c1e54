"""Making and deleting snapshots of volumes. Everything here runs inside a transaction, and raises ApiError."""

from __future__ import annotations

from collections.abc import Callable

from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import NotFound
from nova0.controller.volume import quotas, types, work
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow

FIRST_RETRY_S, MAX_RETRY_S = 15, 86_400


def get(snapshot_id: str, context: RequestContext) -> VolumeSnapshotRow:
    """Raises NotFound, also for another project's."""
    row = VolumeSnapshotRow.one("id", snapshot_id)
    if row is None or not context.can_see(row.project_id):
        raise NotFound.of("Snapshot", snapshot_id)
    return row


def of_volume(volume_id: str) -> list[VolumeSnapshotRow]:
    """The oldest first."""
    return VolumeSnapshotRow.where("volume_id = ? ORDER BY created_at, id", volume_id)


def unmanaged(volume_id: str) -> list[VolumeSnapshotRow]:
    """Return a volume's snapshots, oldest first, without those that belong to the image of a server's backup."""
    return [one for one in of_volume(volume_id) if not one.is_managed]


def create(
    volume: VolumeRow,
    context: RequestContext,
    *,
    name: str | None = None,
    description: str | None = None,
    properties: dict[str, str] | None = None,
    force: bool = False,
    held: bool = False,
    ignore_quota: bool = False,
) -> VolumeSnapshotRow:
    """It is `creating`, and the conductor makes it `available` or `error`. `force`: also of a volume that is in use.
    One that is `held` waits for `begin`."""
    work.refuse_if_lun(volume, "snapshots")
    work.require(volume, "take a snapshot", "available", *(["in-use"] if force else []))
    if not ignore_quota:
        quotas.check(volume.project_id, types.of(volume.type_id), snapshots=1, gigabytes=volume.size_gb)
    row = VolumeSnapshotRow.create(
        volume_id=volume.id,
        project_id=volume.project_id,
        user_id=context.user_id,
        name=name,
        description=description,
        size_gb=volume.size_gb,
        bootable=volume.bootable,
        properties=properties or {},
        image_properties=volume.image_properties,
    )
    if not held:
        begin(row, context)
    return row


def begin(row: VolumeSnapshotRow, context: RequestContext) -> None:
    work.begin("snapshot.create", row, context, snapshot_id=row.id)


def delete(row: VolumeSnapshotRow, context: RequestContext, *, force: bool = False) -> None:
    """`force`: whatever its status."""
    if not force:
        work.require(row, "be deleted", "available", "error")
        work.refuse_while_copied(row)
    work.change(row, status="deleting")
    work.begin("snapshot.delete", row, context, snapshot_id=row.id)


def due_for_deletion(is_down: Callable[[str], bool]) -> list[VolumeSnapshotRow]:
    """Return the snapshots whose deletion has failed and is to be tried again. The pause doubles with each failure."""
    due = []
    for row in VolumeSnapshotRow.where("status = 'error_deleting'"):
        failed = OperationRow.where("subject = ? AND kind = 'snapshot.delete' AND state = 'failed'", row.volume_id)
        failures = sum(one.data["snapshot_id"] == row.id for one in failed)
        is_due = failures and abs(now() - (row.updated_at or 0)) >= min(FIRST_RETRY_S << failures - 1, MAX_RETRY_S)
        if is_due and not is_down(VolumeRow.known("id", row.volume_id).host or ""):
            due.append(row)
    return due


def retry_deletions(is_down: Callable[[str], bool]) -> int:
    """Delete those snapshots again, and return their number. nova0's own snapshots have no user who would do that."""
    for row in (due := due_for_deletion(is_down)):
        delete(row, RequestContext(request_id=f"req-{new_id()}", user_id=row.user_id), force=True)
    return len(due)
