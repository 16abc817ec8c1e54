"""A snapshot is taken, or deleted. Its volume's status stays as it is."""

from __future__ import annotations

from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.context import RequestContext
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume import snapshots, usage, volumes
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.objects.errors import VolumeNotFound
from nova0.rpcapi.volume import VolumeAPI


class VolumeSnapshotState(VolumeState, kw_only=True):
    snapshot_id: str


class OfSnapshot(VolumeOperation[VolumeSnapshotState]):
    @classmethod
    def about(cls, operation: OperationRow) -> VolumeSnapshotRow | None:
        return VolumeSnapshotRow.one("id", cls.state_of(operation).snapshot_id)


class CreateSnapshot(OfSnapshot):
    kind = "snapshot.create"
    action = "create snapshot"
    during = ("creating",)

    def order(self) -> Done:
        def commit() -> None:
            row = self.stored()
            for view in pools.everything(lambda _: True):  # which count this snapshot already
                if (view.host, view.pool.backend) == (row.host, row.backend) and view.room_gb < 0 < view.pool.total_gb:
                    raise Failed("The volume's pool has no capacity for a snapshot: delete volumes or snapshots.")
            self.raise_generation()

        return Done(commit=commit)

    def act(self) -> Done | RetryAfter:
        return self.call_step(
            lambda: self.finish("available", progress="100%"), VolumeAPI.snapshot, self.state.snapshot_id
        )


class DeleteSnapshot(OfSnapshot):
    kind = "snapshot.delete"
    action = "delete snapshot"
    during = ("deleting",)
    failed = "error_deleting"

    def act(self) -> Done | RetryAfter:
        try:
            return self.call_step(self._forget, VolumeAPI.delete_snapshot, self.state.snapshot_id)
        except VolumeNotFound:
            return Done(commit=self._forget)

    def _forget(self) -> None:
        self.finish("deleted")
        if row := self.about(self.row):
            usage.close(row)
        VolumeSnapshotRow.delete().where(VolumeSnapshotRow.id == self.state.snapshot_id).execute()
        volume = VolumeRow.one("id", self.uuid)
        if volume and volume.status == volumes.RETAINED and not snapshots.unmanaged(volume.id):
            context = RequestContext(request_id=self.row.request_id, user_id=self.row.user_id)
            volumes.delete(volume, context, force=True)
