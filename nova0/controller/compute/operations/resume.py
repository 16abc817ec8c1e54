"""Resume: a suspended server goes on where it was, with the controller's permission."""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState


class Resume(PowerOperation[State]):
    kind = "resume"
    rests = (VmState.ACTIVE, PowerState.RUNNING)
    starts_guest = True
    actions = (
        ServerAction(
            name="resume",
            task=Task(
                name="resume",
                allowed=Rule(vm_states=frozenset({VmState.SUSPENDED}), must_have_host=True),
                state=TaskState.RESUMING,
            ),
        ),
    )

    def on_host(self, host: str, generation: int) -> GuestInfo:
        return self.starting(host).start(self.uuid, generation)
