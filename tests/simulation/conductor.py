"""Lets the rules and the faults observe the conductor's operations. Their functions run in the controller's process."""

from dataclasses import dataclass, field

from nova0.controller.conductor.base import Operation
from nova0.controller.conductor.execution import Execution
from tests.simulation import reach
from tests.simulation.system.kernel import KERNEL


@dataclass
class Observers:
    before_step: list = field(default_factory=list)  # Each function gets the operation.
    after_step: list = field(default_factory=list)  # It also gets the uncommitted outcome, or None after an error.
    after_run: list = field(default_factory=list)  # The operation has ended, or it waits.


def observe():
    observers, seen, run_step, run = Observers(), {}, Operation.run_step, Execution.run

    def observed_step(operation):
        reach.COUNTS[f"operation {operation.row.kind}"] += operation.row.uuid not in seen
        if seen.get(operation.row.uuid) != operation.step:
            KERNEL.note(f"step {operation.row.kind}.{operation.step} of {operation.row.subject}")
        seen[operation.row.uuid] = operation.step
        for callback in observers.before_step:
            callback(operation)
        outcome = None
        try:
            return (outcome := run_step(operation))
        finally:
            for callback in observers.after_step:
                callback(operation, outcome)

    def observed_run(execution):
        run(execution)
        for callback in observers.after_run:
            callback(execution.operation)

    Operation.run_step, Execution.run = observed_step, observed_run
    return observers
