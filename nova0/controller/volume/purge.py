"""The part of the block storage service in the purge and the deletion of a project."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from nova0.controller import ownership
from nova0.controller.caller import Caller
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.volume.service import volumes
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow
from nova0.controller.volume.type_tables import VolumeTypeRow

_USES = (
    """SELECT 'volume ' || v.id, v.project_id, 'server ' || i.uuid, i.project_id FROM volume_attachment AS a
        JOIN volume AS v ON v.id = a.volume_id JOIN instance AS i ON i.uuid = a.server_id""",
    """SELECT 'volume ' || v.id, v.project_id, 'snapshot ' || s.id, s.project_id
        FROM volume_snapshot AS s JOIN volume AS v ON v.id = s.volume_id""",
    """SELECT 'backup ' || p.id, p.project_id, 'backup ' || b.id, b.project_id
        FROM volume_backup AS b JOIN volume_backup AS p ON p.id = b.parent_id""",
)


def obstacles(project_ids: Sequence[str], alive: set[str]) -> Iterator[str]:
    """Describe what other projects depend on. Call this inside a transaction."""
    for query in _USES:
        yield from ownership.foreign_uses(project_ids, query)
    for row in VolumeRow.where("lun IS NOT NULL"):
        if row.project_id in project_ids:
            yield f"volume {row.id} is an iSCSI LUN (release it with `nova0 volume unmanage VOLUME`)"
    for operation in OperationRow.where(f"state IN {UNFINISHED} AND subject_kind = 'volume'"):
        target = VolumeRow.one("id", operation.subject)
        if target is None or target.project_id in project_ids:
            continue
        image = ImageRow.one("id", operation.data.get("from_image") or "")
        if image and image.owner in project_ids:
            yield f"image {image.id} is being written to volume {target.id} of another project"
        backup = VolumeBackupRow.one("id", operation.data.get("backup_id") or "")
        if backup and backup.project_id in project_ids and operation.kind == "backup.restore":
            yield f"backup {backup.id} is being restored to volume {target.id} of another project"


def release_project(project_id: str) -> None:
    """Remove a project from the access lists of the private volume types."""
    for row in VolumeTypeRow.where("TRUE"):
        if project_id in row.projects:
            VolumeTypeRow.change({"id": row.id}, projects=[one for one in row.projects if one != project_id])


def delete_volume(caller: Caller, id: str) -> None:
    """Delete a volume in any status, with its snapshots."""
    volumes.delete(caller, id, cascade=True, force=True)
