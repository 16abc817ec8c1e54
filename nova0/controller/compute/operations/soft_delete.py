"""Soft delete: the server is stopped and hidden, and keeps all it has until it is restored or reclaimed."""

from __future__ import annotations

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.compute.operations.stop import SHUTDOWN_TIMEOUT_S
from nova0.controller.conductor.kinds import ANY, Rule, Task
from nova0.controller.conductor.operation import Done, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.servers import instances, server_actions
from nova0.objects.states import PowerState, TaskState, VmState

declare(
    [
        cfg.IntOpt(
            "reclaim_instance_interval",
            default=0,
            min=0,
            help="Seconds for which a deleted server can be restored. Meanwhile, it uses host capacity but no quota. "
            "0: delete immediately.",
        )
    ]
)

SOFT_DELETE = Task(name="delete", allowed=Rule(task_states=ANY), state=TaskState.SOFT_DELETING, again=True)


def delete(uuid: str, context: RequestContext, *, shut_down: bool = False) -> None:
    """In a transaction: DELETE of a server. A soft one waits for what is under way. What never ran goes at once."""
    if CONF.reclaim_instance_interval:
        row = instances.get(uuid, context, in_cell=True)
        if row.vm_state == VmState.SOFT_DELETED and row.task_state is None:
            return
        has_disk = not row.cell and (row.host or row.shelved_image_id or row.shown_spec.shelved)
        if row.launched_at and has_disk and row.task_state != TaskState.DELETING:
            server_actions.begin_task(SoftDelete.kind, SOFT_DELETE, uuid, context)
            return
    server_actions.begin("forceDelete", uuid, context, {"shut_down": shut_down})


class SoftDelete(StagedOperation[StagedState]):
    kind = "soft_delete"
    shown_as = "delete"
    steps = ("begin", "stop", "finish")

    def stop(self) -> Done:
        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            if row.host:
                deferred_calls.enqueue(row.host).stop(self.uuid, row.generation, SHUTDOWN_TIMEOUT_S)

        return Done(commit=commit, no_return=True)

    def finished(self) -> None:
        self.rest(VmState.SOFT_DELETED)
        set_instance(self.uuid, power_state=PowerState.SHUTDOWN)
