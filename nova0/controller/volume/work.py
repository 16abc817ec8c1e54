"""What all changes of a volume share: its operation is recorded, its status moves on, and it is notified. Everything
here runs inside a transaction."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.conductor import signals
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.image import storage
from nova0.controller.volume import notifications
from nova0.controller.volume.orders import on_the_wire
from nova0.controller.volume.tables import NO_PROJECT, Stored, VolumeBackupRow, VolumeRow, VolumeSnapshotRow
from nova0.trace import propagation

UNMANAGE_HINT = "An administrator can release the LUN with `nova0 volume unmanage VOLUME`, which keeps its data."
MIGRATING = ("migrating", "completing")


def begin(
    kind: str,
    about: Stored,
    context: RequestContext,
    *,
    supersedes: bool = False,
    notified: Stored | None = None,
    **data: Any,
) -> OperationRow:
    """Record an operation. That of a snapshot or backup has its volume for a subject, so that they take turns.
    `notified`: what the notification is about, where that is something else."""
    signals.work_recorded()
    notifications.add(f"{kind}.start", notified or about)
    return OperationRow.create(
        kind=kind,
        subject=about.id if isinstance(about, VolumeRow) else about.volume_id,
        subject_kind="volume",
        request_id=context.request_id,
        user_id=context.user_id,
        project_id=about.project_id,
        supersedes=supersedes,
        data=data | ({propagation.KEY: context.traceparent} if context.traceparent else {}),
    )


def follow_with(operation: OperationRow, kind: str, subject: str, **data: object) -> None:
    """Work that nobody waits for."""
    signals.work_recorded()
    whose = {"request_id": operation.request_id, "user_id": operation.user_id, "project_id": NO_PROJECT}
    OperationRow.create(kind=kind, subject=subject, subject_kind="volume", data=data, **whose)


def drop_copy_later(after: OperationRow, volume: VolumeRow, copy_id: str) -> None:
    """From its present host, when that answers."""
    follow_with(after, "volume.drop_copy", copy_id, host=volume.host, volume=msgspec.to_builtins(on_the_wire(volume)))


def under_way(volume_id: str) -> list[OperationRow]:
    return OperationRow.where(f"subject = ? AND subject_kind = 'volume' AND state IN {UNFINISHED}", volume_id)


def using_image(image_id: str) -> list[str]:
    """Ids of the volumes into which that image is being written."""
    rows = OperationRow.where(f"state IN {UNFINISHED} AND subject_kind = 'volume'")
    return [row.subject for row in rows if row.data.get("from_image") == image_id]


def copies_in_use() -> set[str]:
    """Return the names of the temporary files on the controller through which unfinished operations pass a volume."""
    rows = OperationRow.where(f"state IN {UNFINISHED} AND subject_kind = 'volume'")
    return {f"{storage.VOLUME_COPY}{row.data['copy']}" for row in rows if row.data.get("copy")}


def of_backup(backup_id: str, kind: str) -> list[OperationRow]:
    """Those under way."""
    rows = OperationRow.where(f"state IN {UNFINISHED} AND kind = ?", kind)
    return [row for row in rows if row.data["backup_id"] == backup_id]


def change(row: Stored, **columns: Any) -> None:
    """In the store and in the row at hand."""
    columns["updated_at"] = now()
    type(row).change({"id": row.id}, **columns)
    row.__data__.update(columns)


def require(row: Stored, to: str, *statuses: str) -> None:
    """Raises BadRequest unless it has one of these, and lies still."""
    if not isinstance(row, VolumeBackupRow):
        refuse_while_migrated(row)
    if row.status not in statuses:
        what = "volume" if isinstance(row, VolumeRow) else "backup" if isinstance(row, VolumeBackupRow) else "snapshot"
        raise BadRequest(
            f"Invalid {what}: {what.capitalize()} {row.id} status must be {' or '.join(statuses)} to {to}, "
            f"but current status is: {row.status}."
        )


def is_migrated(row: VolumeRow) -> bool:
    """Whether that is under way."""
    return row.migration_status in MIGRATING or row.is_migration_target


def refuse_while_migrated(row: VolumeRow | VolumeSnapshotRow) -> None:
    """Raises BadRequest."""
    volume = row if isinstance(row, VolumeRow) else VolumeRow.one("id", row.volume_id)
    if volume and is_migrated(volume):
        raise BadRequest(
            f"Invalid volume: Volume {volume.id} must not be migrating. Retry when the migration has finished."
        )


def refuse_if_lun(row: VolumeRow, feature: str, remedy: str = "Use the NAS for that.") -> None:
    """Raise BadRequest if the volume is an iSCSI LUN, whose data only guests read and write."""
    if row.lun:
        raise BadRequest(f"Invalid volume: Volume {row.id} is an iSCSI LUN, which does not support {feature}. {remedy}")


def refuse_if_read_only(row: VolumeRow) -> None:
    """Raise BadRequest if the volume's read-only flag forbids overwriting it."""
    if row.read_only:
        raise BadRequest(
            f"Invalid volume: Volume {row.id} is read-only. Run `openstack volume set --read-write {row.id}` first."
        )


def refuse_while_copied(row: VolumeRow | VolumeSnapshotRow) -> None:
    """Raises BadRequest while a new volume is being made of it."""
    source = VolumeRow.source_volume_id if isinstance(row, VolumeRow) else VolumeRow.snapshot_id
    if VolumeRow.select().where(source == row.id, VolumeRow.status == "creating").exists():
        raise BadRequest(
            f"Invalid input: a volume is being created from {row.id}. Retry when that volume is available."
        )
