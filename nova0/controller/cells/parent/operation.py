"""The steps with which operations create and withdraw a server in a cell."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from nova0.config import CONF
from nova0.controller.cells.parent import mirror, monitor
from nova0.controller.cells.parent.client import UPLINK, Actor, CellUnreachable, Link
from nova0.controller.cells.tables import CellRow
from nova0.controller.conductor.base import Failed, Operation, RetryAfter, StepAgain, Wait
from nova0.controller.db.compute_tables import InstanceRow
from nova0.objects.cell import HOLD_S, Withdrawal, WithdrawalResult

RETRY_INTERVAL_S = 1.0
RECHECK_INTERVAL_S = 300.0  # A waiting operation runs its step again after this time, even without a signal.
WITHDRAWAL_INTERVAL_S = 10.0


@contextmanager
def calling(operation: Operation[Any], cell: str) -> Iterator[Link]:
    """Yield the link to a cell. One slow cell gets only its share of the conductor's concurrent operations."""
    link = Link.to(cell, operation.context.store, operation.context.state_dir)
    link.watch = operation.raise_if_interrupted
    with operation._asking(f"cell {cell}"):
        yield link


def actor_of(operation: Operation[Any], project_id: str) -> Actor:
    """Return the user who began an operation, acting in the project of its subject."""
    return Actor(project_id, operation.row.user_id, operation.row.request_id)


def after_outage(operation: Operation[Any], cell: str) -> RetryAfter | Wait:
    """Run the current step again when a cell is reachable."""

    def check() -> None:
        if not CellRow.where("name = ? AND error IS NOT NULL", cell):
            raise StepAgain

    row = operation.context.store.read(lambda: CellRow.one("name", cell))
    if row is None:
        raise Failed(f"cell {cell} was removed")
    if row.is_up:
        return RetryAfter(seconds=RETRY_INTERVAL_S)
    return Wait(signal=monitor.signal_of(cell), then=operation.step, timeout_s=RECHECK_INTERVAL_S, commit=check)


def after_report(operation: Operation[Any], row: InstanceRow, timeout_s: float = RECHECK_INTERVAL_S) -> Wait:
    """Run the current step again when the cell reports something that `row` does not contain."""

    def check() -> None:
        if InstanceRow.known("uuid", row.uuid).cell_digest != row.cell_digest:
            raise StepAgain

    return Wait(signal=mirror.signal_of(row.uuid), then=operation.step, timeout_s=timeout_s, commit=check)


def withdraw(
    operation: Operation[Any], row: InstanceRow, if_shelved_image: str | None = None
) -> RetryAfter | Wait | None:
    """Have the cell delete a server. Return None when it is gone, and otherwise the result of the current step."""
    was_submitted = row.cell_updated_at is not None
    if not was_submitted or not operation.context.store.read(lambda: CellRow.one("name", row.cell)):
        return None
    # The cell's generation is higher only if this cloud was restored from a backup.
    generation = max(row.cell_generation, row.cell_report.generation if row.cell_report else 0)
    request, timeout_s = Withdrawal(generation=generation, if_shelved_image=if_shelved_image), CONF.cells.timeout_s
    try:
        with calling(operation, row.cell_name) as link:
            path = f"{UPLINK}/servers/{row.uuid}/withdrawal"
            result = link.call("POST", path, request, WithdrawalResult, timeout_s=timeout_s + HOLD_S)
    except CellUnreachable:
        return after_outage(operation, row.cell_name)
    if result.is_gone:
        return None
    if row.cell_report is None:  # No signal would come, because reports on this server are ignored.
        return RetryAfter(seconds=RETRY_INTERVAL_S)
    return after_report(operation, row, WITHDRAWAL_INTERVAL_S)
