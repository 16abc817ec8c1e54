"""Stop: the guest is asked to shut down; after the shutdown timeout its power is cut."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState

SHUTDOWN_TIMEOUT_S = 60.0  # Nova's shutdown_timeout
# This stops a server that has stopped by itself, so that its host no longer expects it to run.
DISMISS = Task(
    name="dismiss the failure of",
    allowed=Rule(vm_states=frozenset({VmState.STOPPED}), must_have_host=True),
    state=TaskState.POWERING_OFF,
)


class StopState(State):
    shutdown_timeout_s: float | None = None
    patience_s: float = SHUTDOWN_TIMEOUT_S  # The key that earlier versions stored instead.


class Stop(PowerOperation[StopState]):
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

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        return {"shutdown_timeout_s": 0} if body == {"hard": True} else {}

    def on_host(self, host: str, generation: int) -> GuestInfo:
        state = self.state
        shutdown_timeout_s = state.patience_s if state.shutdown_timeout_s is None else state.shutdown_timeout_s
        return self.compute(host).stop(self.uuid, generation, shutdown_timeout_s)
