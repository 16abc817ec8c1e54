"""Unrescue: the server boots from its own disk again, and the rescue disk goes."""

from __future__ import annotations

from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.hosts import deferred_calls
from nova0.objects.states import TaskState, VmState

UNRESCUE = Task(
    name="unrescue", allowed=on_a_host(VmState.RESCUED), state=TaskState.UNRESCUING, data={"spec": {"rescue": None}}
)


class Unrescue(Replacement[ReplacementState]):
    kind = "unrescue"
    steps = ("begin", "power_off", "switch", "start", "finish")
    actions = (ServerAction(name="unrescue", task=UNRESCUE),)

    def switched(self, old: InstanceRow) -> None:
        if old.spec.rescue:
            deferred_calls.enqueue(self.target).drop_disk(self.uuid, old.generation, old.spec.rescue.disk)
