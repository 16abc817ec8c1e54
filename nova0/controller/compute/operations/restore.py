"""Restore: a soft-deleted server is back and runs. One that was rescued, resized or shelved is so again."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.quota import check as quota
from nova0.controller.servers import instances
from nova0.objects.states import TaskState, VmState

RESTORE = Task(name="restore", allowed=Rule(vm_states=frozenset({VmState.SOFT_DELETED})), state=TaskState.RESTORING)


class Restore(Replacement[ReplacementState]):
    kind = "restore"
    steps = ("begin", "switch", "start", "finish")
    actions = (ServerAction(name="restore", task=RESTORE),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        quota.more(row.project_id, row.user_id, {"instances": 1, "cores": row.vcpus, "ram": row.memory_mb})
        return (
            {}
            if instances.unconfirmed_migration(row.uuid)
            else {"runs": not (row.shelved_image_id or row.spec.shelved)}
        )

    def failure(self, error: Exception) -> str:
        """The server stays restored, because a deleted one could be reclaimed before its host is repaired."""
        return self.failure_to_start(error) if self.row.past_return else super().failure(error)
