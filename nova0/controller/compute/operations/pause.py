"""Pause: its processors stand still, its memory stays."""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState


class Pause(PowerOperation[State]):
    kind = "pause"
    rests = (VmState.PAUSED, PowerState.PAUSED)
    actions = (
        ServerAction(
            name="pause",
            task=Task(
                name="pause",
                allowed=Rule(vm_states=frozenset({VmState.ACTIVE}), must_have_host=True),
                state=TaskState.PAUSING,
            ),
        ),
    )

    def on_host(self, host: str, generation: int) -> GuestInfo:
        return self.compute(host).pause(self.uuid, generation)
