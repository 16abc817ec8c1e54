"""Revert a resize or a migration: the server is on its old host again, with its flavor and its disk as they were."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.compute import migrations, start_permission
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import ClaimRow, HostRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.hosts import deferred_calls
from nova0.controller.scheduler.hosts import claims
from nova0.controller.servers import instances
from nova0.objects.states import TaskState, VmState

REVERT = Task(name="revertResize", allowed=on_a_host(VmState.RESIZED), state=TaskState.RESIZE_REVERTING)


class RevertResize(Move[MoveState]):
    """Its target is the migration's source."""

    kind = "revert_resize"
    shown_as = "revertResize"
    notified_as = "resize_revert"
    steps = ("begin", "check", "power_off", "define", "switch", "start", "finish")
    actions = (ServerAction(name="revertResize", task=REVERT),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        migration = instances.unconfirmed_migration(row.uuid)
        if migration is None:
            raise BadRequest("Instance has not been resized.")
        if not ClaimRow.get_or_none(instance_uuid=row.uuid, purpose=claims.MOVE):
            raise Conflict(f"The source host of instance {row.uuid} has left the cluster: confirm the resize instead.")
        migrations.set_status(migration.uuid, "reverting", **migrations.reserve(row, migration.old_flavor))
        set_instance(row.uuid, rests_since=None)  # should this fail, only a person confirms
        return {
            "migration": migration.uuid,
            "target": migration.source_compute,
            "images": cls.images_of(row),
            "spec": {
                "flavor": msgspec.to_builtins(migration.old_flavor),
                "disk": migration.old_disk,
                "cpu_layout": msgspec.to_builtins(row.spec.old_cpu_layout),
            },
        }

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migrations.set_status(cls.state_of(row).migration_id, "finished", was=("reverting",))

    def check(self) -> Done:
        """The old host answers, before anything is stopped. The new one need not if it never was permitted to start the
        server (none is since `begin`), or was fenced and has not returned."""
        self.compute(self.target).inspect(self.uuid)
        host = self.placed()[1]
        is_alive = host in self.context.liveness.alive()  # A fenced host that has returned resumes its guests.

        def may_run() -> bool:
            return start_permission.held(self.uuid, host) and (is_alive or not HostRow.known("host", host).forced_down)

        return Done(next="power_off" if host == self.target or self.context.store.read(may_run) else "define")

    def switched(self, old: InstanceRow) -> None:
        super().switched(old)
        deferred_calls.enqueue(self.source).drop_disk(self.uuid, old.generation, old.spec.disk)
        migrations.leave(self.uuid, self.source, self.context.scheduler)
        migrations.set_status(self.state.migration_id, "reverted")

    def give_back(self, row: InstanceRow) -> None:
        """Nothing: both hosts keep what they have."""
