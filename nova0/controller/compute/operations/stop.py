"""Stop: the guest is asked to shut down; after the shutdown timeout its power is cut."""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState

SHUTDOWN_TIMEOUT_S = 60.0  # Nova's shutdown_timeout


class Stop(PowerOperation):
    kind = "stop"
    notified_as = "power_off"
    rests = (VmState.STOPPED, PowerState.SHUTDOWN)
    actions = (
        ServerAction(
            name="os-stop",
            task=Task(
                name="stop",
                allowed=Rule(vm_states=frozenset({VmState.ACTIVE, VmState.ERROR}), must_have_host=True),
                state=TaskState.POWERING_OFF,
            ),
        ),
    )

    def on_host(self, host: str, generation: int) -> GuestInfo:
        shutdown_timeout_s = float(self.data.get("shutdown_timeout_s", self.data.get("patience_s", SHUTDOWN_TIMEOUT_S)))
        return self.ask(host, "stop", self.uuid, generation, shutdown_timeout_s)
