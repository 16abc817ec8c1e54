"""Backup: a snapshot, of whose kind only the newest few are kept. Older ones go once the new one is whole.

A plan's backup also saves the server's volumes. The image then comes from a disk snapshot of the same instant.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.save_volumes import SavesVolumes
from nova0.controller.compute.operations.snapshot import HAS_A_DISK, Snapshot, SnapshotState
from nova0.controller.compute.operations.staged import TRANSFER_TIMEOUT_S
from nova0.controller.conductor.kinds import ServerAction, Task
from nova0.controller.conductor.operation import Done, HostSilent, RetryAfter
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest
from nova0.controller.image import catalogue
from nova0.mesh.errors import MeshError
from nova0.objects.states import TaskState


class Backup(SavesVolumes[SnapshotState], Snapshot):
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

    def export(self) -> Done | RetryAfter:
        if self.saving.set_id:
            self.pay_debts()  # The host resumes the guest, and deletes a disk snapshot that is of no use.
        if self.saving.has_disk_snapshot:
            row, host = self.placed()
            try:  # The copy gets the ID `state.disk`, so `export_disk` finds it complete and only returns its format.
                self.compute(host, timeout_s=TRANSFER_TIMEOUT_S).export_snapshot(
                    self.uuid, row.generation, self.state.disk
                )
            except HostSilent as error:
                return self.again(error)
            except MeshError as error:  # Without the snapshot, the host may have enough space for the image.
                return Done(commit=self.lose_instant(error), next="export")
        return super().export()

    def uploaded(self) -> None:
        """Only images of its project count, and protected ones stay. The new one is first whatever the clock says."""
        assert self.state.rotation is not None
        new = ImageRow.known("id", self.state.image_id)
        marks = {"instance_uuid": self.uuid, "image_type": "backup"}
        of_server = ImageRow.select().where(
            ImageRow.owner == new.owner, ImageRow.status == "active", ImageRow.properties.has_items(marks)
        )
        types = (self.state.backup_type, *self.state.rotated_types)
        alike = [one for one in of_server if one.properties.get("backup_type") in types]
        for old in sorted(alike, key=lambda one: (one.id != new.id, -one.created_at))[int(self.state.rotation) :]:
            if not old.protected:
                catalogue.delete(old.id)
