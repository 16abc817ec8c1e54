"""Suspend: its memory is saved on its host, and its guest stops."""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState


class Suspend(PowerOperation[State]):
    kind = "suspend"
    rests = (VmState.SUSPENDED, PowerState.SUSPENDED)
    actions = (
        ServerAction(
            name="suspend",
            task=Task(
                name="suspend",
                allowed=Rule(vm_states=frozenset({VmState.ACTIVE}), must_have_host=True),
                state=TaskState.SUSPENDING,
            ),
        ),
    )

    def on_host(self, host: str, generation: int) -> GuestInfo:
        return self.compute(host).suspend(self.uuid, generation)
