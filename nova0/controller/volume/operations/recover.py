"""Recover: a lost volume is created again from the disk that `nova0 restore` offers."""

from __future__ import annotations

from typing import ClassVar

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter
from nova0.controller.data_files import staged_disks, staging
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import zones
from nova0.controller.volume import attachments, types, work
from nova0.controller.volume.operations import substitute_types
from nova0.controller.volume.operations.base import VolumeOperation
from nova0.controller.volume.operations.change import Change
from nova0.controller.volume.operations.copying import CopyState
from nova0.controller.volume.servers import replication
from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import FileIncomplete
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.errors import ImageUnusable, VolumeError
from nova0.rpcapi.volume import VolumeAPI

RESTORING = "restoring-backup"


class RecoverVolumeState(CopyState, kw_only=True):
    rejected_at: str = ""  # The host has tried to use the data in this step, and failed.
    new_type_id: str = ""  # The volume gets this type with its data, so that a repeated restore warns again.
    warning: str = ""


class RecoverVolume(VolumeOperation[RecoverVolumeState]):
    """Restores a volume from `nova0 backup --all`. After a failure, its status is error."""

    kind = "volume.recover"
    action = "restore volume"
    steps: ClassVar[tuple[str, ...]] = ("schedule", "act")
    during = (RESTORING,)

    def schedule(self) -> Done:
        """Choose a pool in any zone, and another type if necessary, because the original zone or pool may be gone."""

        def commit() -> None:
            row, is_alive = self.stored(), self.context.liveness.is_alive
            kind = old = types.of(row.type_id)
            if substitute_types.is_needed(row, is_alive):
                kind = substitute_types.choose(row, is_alive)
                self.state.new_type_id, self.state.warning = kind.id, substitute_types.describe(old, kind)
                OperationRow.change({"uuid": self.row.uuid}, data=self.data)
            host, backend = substitute_types.place(row, kind.id, is_alive)
            work.change(row, host=host, backend=backend, zone=zones.zone_of(host))

        return Done(commit=commit)

    def act(self) -> Done | RetryAfter:
        """Send the disk to the pool's host."""
        try:
            staged_disks.send(
                self.context.bus,
                staging.path(self.context.state_dir, self.uuid, ROOT_DEVICE),
                self.volume().host or "",
                lambda offer: self.tell(VolumeAPI.restore, self.state.copy_id, offer),
                lambda offer: self.tell(VolumeAPI.take_copy, self.state.copy_id, offer),
            )
        except (HostSilent, FileIncomplete) as error:
            self.next_round()
            return self.later(error)
        except FileNotFoundError:
            raise Failed(staged_disks.INTERRUPTED) from None
        return Done(commit=self._complete)

    def _complete(self) -> None:
        columns = {"type_id": self.state.new_type_id} if self.state.new_type_id else {}
        self.finish(attachments.resting_status(self.uuid), **columns)
        if columns and not types.is_replicated(types.of(self.state.new_type_id)):
            replication.end_for_users_of(self.uuid)

    def failure(self, error: Exception) -> str:
        self.state.rejected_at = self.step if isinstance(error, VolumeError | ImageUnusable) else ""
        return super().failure(error)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        super().abandoned(row)
        if (volume := VolumeRow.one("id", row.subject)) and volume.host:
            work.drop_copy_later(row, volume, cls.state_of(row).copy_id)


class OverwriteVolume(RecoverVolume, Change[RecoverVolumeState]):
    """Replaces the data of an existing volume in its pool, and keeps its snapshots."""

    kind = "volume.overwrite"
    steps = Change.steps
    overwrites = True
