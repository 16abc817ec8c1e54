"""Unpause: its processors go on."""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState


class Unpause(PowerOperation[State]):
    kind = "unpause"
    rests = (VmState.ACTIVE, PowerState.RUNNING)
    actions = (
        ServerAction(
            name="unpause",
            task=Task(
                name="unpause",
                allowed=Rule(vm_states=frozenset({VmState.PAUSED}), must_have_host=True),
                state=TaskState.UNPAUSING,
            ),
        ),
    )

    def on_host(self, host: str, generation: int) -> GuestInfo:
        return self.compute(host).unpause(self.uuid, generation)
