"""Reboot: soft through the guest's own shutdown, or hard by a power cycle.

A hard one is the way out of what hangs: it does not wait for a soft reboot, a pause or an unpause that is under way,
but ends it, here and (by a higher generation) on the host.
"""

from __future__ import annotations

from nova0.controller.compute.operations.power import PowerOperation
from nova0.controller.conductor import kinds
from nova0.controller.conductor.cancellation import supersede
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.state import State
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, TaskState, VmState

SOFT = Task(
    name="reboot",
    allowed=Rule(vm_states=frozenset({VmState.ACTIVE}), must_have_host=True),
    state=TaskState.REBOOTING,
    data={"hard": False},
)
HARD = Task(
    name="reboot",
    allowed=Rule(
        vm_states=frozenset({VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED, VmState.SUSPENDED, VmState.ERROR}),
        task_states=frozenset(
            {
                None,
                TaskState.REBOOTING,
                TaskState.REBOOT_PENDING,
                TaskState.REBOOT_STARTED,
                TaskState.REBOOTING_HARD,
                TaskState.UNPAUSING,
                TaskState.PAUSING,
                TaskState.RESUMING,
                TaskState.SUSPENDING,
            }
        ),
        must_have_host=True,
    ),
    state=TaskState.REBOOTING_HARD,
    data={"hard": True},
    supersedes=True,
)


class RebootState(State):
    hard: bool = False


class Reboot(PowerOperation[RebootState]):
    kind = "reboot"
    rests = (VmState.ACTIVE, PowerState.RUNNING)
    starts_guest = True
    actions = (ServerAction(name="reboot", chosen_by="type", task={"SOFT": SOFT, "HARD": HARD}),)

    @classmethod
    def end_others(cls, row: OperationRow) -> list[str]:
        """Only a hard one does. What waits goes on waiting, and a change of its interfaces is waited for."""
        spared = tuple(name for name, kind in kinds.server_kinds().items() if kind.survives_reboot)
        ended = supersede(row.subject, by=row.uuid, before=row.id, states=UNDER_WAY, spared=spared)
        if ended:
            raised = InstanceRow.update(generation=InstanceRow.generation + 1)
            raised.where(InstanceRow.uuid == row.subject).execute()
        return ended

    def on_host(self, host: str, generation: int) -> GuestInfo:
        return self.starting(host).reboot(self.uuid, generation, self.state.hard)
