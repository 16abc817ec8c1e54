"""Takes a snapshot of a server. If volumes are included, the guest is paused until each of them has its snapshot."""

from __future__ import annotations

from functools import partial
from typing import Any

from msgspec import field

from nova0.controller.compute import server_snapshots
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.compute.server_snapshots import ServerSnapshotRow
from nova0.controller.conductor.kinds import Task, on_a_host
from nova0.controller.conductor.operation import Done, Failed, RetryAfter, ServerOperation
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.servers.server_actions import system_context
from nova0.controller.volume.servers import snapshot_images
from nova0.objects.states import TaskState, VmState

VOLUME_POLL_INTERVAL_S = 0.1  # The guest is paused or off during these waits.
CREATE = Task(
    name="createSnapshot",
    allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED, lock_blocks=False),
    state=TaskState.CREATING_SNAPSHOT,
)


class CreateSnapshotState(StagedState):
    snapshot_id: str = ""
    volume_snapshots: list[str] = field(default_factory=list)


class CreateSnapshot(StagedOperation[CreateSnapshotState]):
    kind = "create_snapshot"
    shown_as = CREATE.name
    steps = ("begin", "take", "await_volumes", "finish")
    survives_reboot = True

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        snapshot = server_snapshots.create(row, context, body["name"], body["volumes"])
        return {"snapshot_id": snapshot.id, "volume_snapshots": list(snapshot.contents.volumes.values())}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if not row.past_return and (snapshot := ServerSnapshotRow.one("id", cls.state_of(row).snapshot_id)):
            server_snapshots.delete(snapshot, InstanceRow.known("uuid", row.subject))

    @property
    def holds_guest(self) -> bool:
        return self.state.was_running and bool(self.state.volume_snapshots)

    def take(self) -> Done:
        (row, host), id = self.placed(), self.state.snapshot_id
        firmware = self.compute(host).create_snapshot(self.uuid, row.generation, row.spec.disk, id, self.holds_guest)

        def commit() -> None:
            ServerSnapshotRow.change({"id": id}, firmware=firmware)
            snapshot_images.begin(self.state.volume_snapshots, system_context(row))

        return Done(commit=commit)

    def await_volumes(self) -> Done | RetryAfter:
        if pending := await_volume_snapshots(self, self.state.volume_snapshots):
            return pending
        if self.holds_guest and not self.compute(self.source).end_hold(self.uuid, self.instance().generation):
            raise Failed("the guest resumed before all of its volumes had a snapshot: try again, or stop it first")
        commit = partial(ServerSnapshotRow.change, {"id": self.state.snapshot_id}, status=server_snapshots.AVAILABLE)
        return Done(commit=commit, no_return=True)

    def give_back(self, row: InstanceRow) -> None:
        if self.holds_guest:
            deferred_calls.enqueue(self.source).end_hold(self.uuid, row.generation)
        deferred_calls.enqueue(self.source).delete_snapshot(self.uuid, row.generation, self.state.snapshot_id)


def await_volume_snapshots(operation: ServerOperation, ids: list[str]) -> RetryAfter | None:
    """Return a delay while the volume snapshots are being taken. Raise Failed if one of them has failed."""
    statuses = operation.context.store.read(lambda: snapshot_images.statuses(ids))
    if statuses - {"creating", "available"}:
        cause = operation.context.store.read(lambda: snapshot_images.cause_of_failure(ids))
        raise Failed(f"a volume snapshot failed or was deleted: {cause}")
    return RetryAfter(seconds=VOLUME_POLL_INTERVAL_S, at_work=True) if "creating" in statuses else None
