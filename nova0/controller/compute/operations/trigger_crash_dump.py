"""Trigger a crash dump: the guest gets a non-maskable interrupt. What it does then is its own setting."""

from __future__ import annotations

from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Commit, Done, ServerOperation, finish_action, message_of, record_fault
from nova0.controller.conductor.state import State
from nova0.objects.states import VmState

_RUNS = on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.RESCUED, VmState.RESIZED, VmState.ERROR)


class TriggerCrashDump(ServerOperation[State]):
    kind = "trigger_crash_dump"
    steps = ("inject_nmi",)
    actions = (ServerAction(name=kind, task=Task(name=kind, allowed=_RUNS, state=None)),)

    def inject_nmi(self) -> Done:
        row, host = self.placed()
        self.compute(host).trigger_crash_dump(self.uuid, row.generation)
        return Done(commit=lambda: finish_action(self))

    def gave_up(self, error: Exception) -> Commit:
        return lambda: record_fault(self.uuid, message_of(error), None)
