"""Finds the volume snapshots of a backup that no longer exist. Hosts do not report their snapshots."""

from __future__ import annotations

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.ec2 import image_mappings
from nova0.controller.volume.tables import VolumeSnapshotRow


def mark(replaced: Connection) -> list[str]:
    """Give the lost snapshots the status `error`, and return a line for each of them and for each image that needs one.

    Call this in a transaction on the backup. `replaced` must be a later state of the same database."""
    with replaced.bound():
        kept = {row.id for row in VolumeSnapshotRow.where("status NOT IN ('deleting', 'error')")}
    lost = [row.id for row in VolumeSnapshotRow.where("status = 'available' ORDER BY id") if row.id not in kept]
    for id in lost:
        VolumeSnapshotRow.change({"id": id}, status="error")
    return [f"the data of volume snapshot {id} is missing, because it was deleted after the backup" for id in lost] + [
        f"image {image.id} needs the missing volume snapshot {one['snapshot_id']}"
        for image in ImageRow.where("deleted_at IS NULL ORDER BY id")
        for one in image_mappings.of_image(image)
        if one["snapshot_id"] in lost
    ]
