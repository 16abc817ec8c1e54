"""Backup: a snapshot, of whose kind only the newest few are kept. Older ones go once the new one is whole."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.snapshot import HAS_A_DISK, Snapshot
from nova0.controller.conductor.kinds import ServerAction, Task
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest
from nova0.controller.image import catalogue
from nova0.objects.states import TaskState


class Backup(Snapshot):
    kind = "backup"
    shown_as = "createBackup"
    notified_as = "snapshot"
    actions = (
        ServerAction(
            name="createBackup",
            task=Task(name="createBackup", allowed=HAS_A_DISK, state=TaskState.IMAGE_BACKUP),
            keeps=("backup_type", "rotation"),
        ),
    )

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        if row.spec.root_volume:
            raise BadRequest("Backup is not supported for volume-backed instances: take a snapshot of the server.")
        return cls.queued(row, context, body, {"image_type": "backup", "backup_type": body["backup_type"]})

    def uploaded(self) -> None:
        """Only images of its project count, and protected ones stay. The new one is first whatever the clock says."""
        assert self.state.rotation is not None
        new = ImageRow.known("id", self.state.image_id)
        marks = {"instance_uuid": self.uuid, "image_type": "backup", "backup_type": self.state.backup_type}
        alike = ImageRow.select().where(
            ImageRow.owner == new.owner, ImageRow.status == "active", ImageRow.properties.has_items(marks)
        )
        for old in sorted(alike, key=lambda one: (one.id != new.id, -one.created_at))[int(self.state.rotation) :]:
            if not old.protected:
                catalogue.delete(old.id)
