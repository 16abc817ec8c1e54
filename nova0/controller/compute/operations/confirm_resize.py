"""Confirm a resize or a migration: the old disk and the room on the source are given up."""

from __future__ import annotations

from typing import Any

from msgspec import field

from nova0.controller.compute import migrations
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, Failed
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow, MigrationRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import deferred_calls
from nova0.controller.servers import instances
from nova0.objects.states import PowerState, TaskState, VmState

CONFIRM = Task(name="confirmResize", allowed=on_a_host(VmState.RESIZED), state=TaskState.RESIZE_CONFIRMING)


class ConfirmState(StagedState):
    migration_id: str = field(name="migration", default="")


class ConfirmResize(StagedOperation[ConfirmState]):
    kind = "confirm_resize"
    shown_as = "confirmResize"
    notified_as = "resize_confirm"
    steps = ("begin", "release", "finish")
    actions = (ServerAction(name="confirmResize", task=CONFIRM),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        migration = instances.unconfirmed_migration(row.uuid)
        if migration is None:
            raise BadRequest("Instance has not been resized.")
        migrations.set_status(migration.uuid, "confirming")
        return {"migration": migration.uuid}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migrations.set_status(cls.state_of(row).migration_id, "finished", was=("confirming",))

    def release(self) -> Done:
        """Only if the new host says that it has the guest: else the old disk may be the only one."""
        row, host = self.placed()
        found = self.compute(host).inspect(self.uuid)
        if found is None:
            raise Failed(f"the server's guest was not found on {host}: revert the resize")
        if found.generation > row.generation:
            raise Failed(
                f"{host} has a newer state of the server than the database: check the server again in a minute"
            )
        if found.power_state == row.power_state == PowerState.SHUTDOWN:  # For example, it has failed to start there.
            self.state.was_running = False

        def commit() -> None:
            migration = MigrationRow.known("uuid", self.state.migration_id)
            # Also the target: one that never started it learns its generation by this.
            for one in dict.fromkeys((host, migration.source_compute)):
                deferred_calls.enqueue(one).drop_disk(self.uuid, row.generation, migration.old_disk)
            migrations.leave(self.uuid, migration.source_compute, self.context.scheduler)
            migrations.set_status(migration.uuid, "confirmed")

        return Done(commit=commit, no_return=True)

    def finished(self) -> None:
        self.rest(VmState.ACTIVE if self.state.was_running else VmState.STOPPED)
