"""Runs an operation that was taken up: its steps forth and, when it fails or is cancelled, their ways back.

Every step is recorded in one transaction with what it changed, so whoever takes the operation up later goes on where it
was, in either direction. A step may therefore run twice.
"""

from __future__ import annotations

import logging
import random
import traceback
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from typing import Any

import peewee

from nova0.controller.conductor import kinds, signals
from nova0.controller.conductor.base import (
    MOST_DETAILS,
    Done,
    Failed,
    FenceLost,
    HostHasEnough,
    Interrupted,
    Operation,
    RetryAfter,
    StepAgain,
    Wait,
)
from nova0.controller.conductor.cancellation import cancel_children, turn_back, wind_up
from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.mesh.errors import MeshError
from nova0.system.crashpoints import crash_point
from nova0.trace import spans

log = logging.getLogger(__name__)

LEASE_S = 60.0  # how long an owner may be silent before another controller takes its operations up
ENOUGH_S = 2.0  # until a host for which many operations wait is asked for one more
UNDO_TRIES = 5  # of one way back, before the next one is gone
UNDO_PAUSE_S = 1.0
NEVER = 2.0**53  # of `not_before`: it waits for its signal alone
_AND_LATER = (
    "SELECT cancel, data FROM operation "
    "WHERE subject = ? AND id >= ? AND (id = ? OR step IS NULL AND finished_at IS NULL) ORDER BY id"
)


class Execution:
    """`steady_now`: seconds of the store's steady clock, by which waits and leases go."""

    def __init__(self, operation: Operation, steady_now: Callable[[], float]) -> None:
        self.operation, self.row = operation, operation.row
        self._now = steady_now
        self._unrecorded: Done | None = None  # This is the result of a step that shares the next step's transaction.

    def run(self) -> None:
        """Until it ends, waits, or is to go on later. Raises FenceLost, StoreUnavailable, peewee.OperationalError: then
        nothing of the last step is recorded."""
        operation, row = self.operation, self.row
        going_on = True
        while going_on:
            try:
                if row.state == "undoing":
                    with spans.span("conductor", f"undo {operation.step}"):
                        going_on = self._undo()
                elif row.cancel is not None:
                    going_on = self._turn_back(Failed(row.cancel))
                elif self._at_point_of_no_return():
                    self._pass_point_of_no_return()
                else:
                    with spans.span("conductor", operation.step):
                        going_on = self._step()
                    if self._unrecorded is not None:
                        going_on = self._record_with_next()
            except StepAgain:
                row.attempt += 1
            finally:
                operation.step_ended()

    def _at_point_of_no_return(self) -> bool:
        steps, final = self.operation.steps, self.operation.final
        return bool(final) and not self.row.past_return and self.operation.step in steps[steps.index(final) :]

    def _pass_point_of_no_return(self) -> None:
        """Unless a cancel came first: the store decides which of the two did."""
        row = self.row
        self._write(lambda: OperationRow.change({"uuid": row.uuid, "cancel": None}, past_return=True))
        row.past_return = row.cancel is None

    def _step(self) -> bool:
        """Run one step and record it. True: there is more to do at once."""
        operation, row = self.operation, self.row
        name = f"{row.kind}.{operation.step}"
        crash_point(f"{name}.begun")
        try:
            outcome = operation.context.instead_of_step(operation) or operation.run_step()
        except HostHasEnough:
            pause = random.uniform(ENOUGH_S / 2, ENOUGH_S)  # noqa: S311  (spread, not secrecy)
            outcome = RetryAfter(seconds=pause, at_work=True)
        except (FenceLost, StoreUnavailable):
            raise
        except Exception as error:  # noqa: BLE001 - every failure of a step has its recorded end
            if not isinstance(error, MeshError | ApiError | Interrupted):
                log.error("%s of %s failed\n%s", name, row.subject, traceback.format_exc())
            return self._turn_back(error)
        crash_point(f"{name}.done")
        if isinstance(outcome, Done) and self._shares_next_commit(outcome):
            self._unrecorded = outcome
            return True
        return self._record_alone(outcome)

    def _shares_next_commit(self, outcome: Done) -> bool:
        """Return whether a step asks to be recorded with the next one, and whether its operation allows that."""
        operation = self.operation
        if not outcome.with_next or outcome.no_return or operation.undo or operation.final:
            return False
        return bool(outcome.next or operation.following(operation.step))

    def _record_alone(self, outcome: Done | RetryAfter | Wait) -> bool:
        """Record the current step in its own transaction, and return whether the next step can run at once."""
        name = f"{self.row.kind}.{self.operation.step}"
        try:
            going_on = self._record(outcome)
        except (StepAgain, FenceLost, StoreUnavailable, peewee.OperationalError):
            raise
        except Exception as error:  # noqa: BLE001 - what a commit can't do (no address left) ends the operation
            return self._turn_back(error)
        crash_point(f"{name}.committed")
        self._acknowledge()
        if isinstance(outcome, Done) and outcome.then is not None:
            outcome.then()
        return going_on

    def _record_with_next(self) -> bool:
        """Run the steps that share the transaction of the unrecorded one, and record them all.

        If a later step fails, only the first is recorded. The others then run again, and fail in the usual way.
        """
        operation, row = self.operation, self.row
        first, self._unrecorded = self._unrecorded, None
        assert first is not None
        steps, outcomes = [operation.step], [first]
        is_first_at_fault = False

        def commit() -> None:
            nonlocal is_first_at_fault
            is_first_at_fault = True
            if first.commit is not None:
                first.commit()
            is_first_at_fault = False
            for (previous, step), outcome in zip(pairwise(steps), outcomes[1:], strict=True):
                operation.step_finished(previous)
                operation.step_started(step)
                if outcome.commit is not None:
                    outcome.commit()

        try:
            is_last = False
            while not is_last:
                row.step = outcomes[-1].next or operation.following(operation.step)
                steps.append(operation.step)
                with spans.span("conductor", operation.step):
                    crash_point(f"{row.kind}.{operation.step}.begun")
                    outcomes.append(latest := getattr(operation, operation.step)())
                    crash_point(f"{row.kind}.{operation.step}.done")
                    if is_last := not (isinstance(latest, Done) and self._shares_next_commit(latest)):
                        going_on = self._record(replace(latest, commit=commit))
        except Exception as error:
            row.step = steps[0]
            if isinstance(error, StepAgain | FenceLost | StoreUnavailable | peewee.OperationalError):
                raise
            return self._turn_back(error) if is_first_at_fault else self._record_alone(first)
        for step in steps:
            crash_point(f"{row.kind}.{step}.committed")
        self._acknowledge()
        for outcome in outcomes:
            if isinstance(outcome, Done) and outcome.then is not None:
                outcome.then()
        return going_on

    def _record(self, outcome: Done | RetryAfter | Wait) -> bool:
        operation, row = self.operation, self.row
        step, columns = operation.step, dict[str, Any]()
        following: str | None
        if isinstance(outcome, Wait):
            following = outcome.or_else or outcome.then
            operation.data["then"] = outcome.then
            until = NEVER if outcome.timeout_s is None else self._now() + outcome.timeout_s
            columns = {"state": "waiting", "not_before": until, "waits_for": outcome.signal, "owner": None}
        elif isinstance(outcome, RetryAfter):
            following = outcome.next or row.step
            columns = {"not_before": self._now() + outcome.seconds}
            if not outcome.at_work:
                columns |= {"state": "ready", "owner": None}
        else:
            following = outcome.next or operation.following(step)
            columns = {"not_before": 0.0}
        if following is None:
            columns |= {"state": "done", "finished_at": now()}
        moved = following != row.step
        if moved and step in operation.undo and step not in row.undo:
            columns["undo"] = [*row.undo, step]

        no_return = isinstance(outcome, Done) and outcome.no_return

        def also() -> None:
            if no_return and not OperationRow.change({"uuid": row.uuid, "cancel": None}, past_return=True):
                raise Interrupted
            if outcome.commit is not None:
                outcome.commit()
            if moved:
                operation.step_finished(step)
                if following:
                    operation.step_started(following)
            if following is None:
                wind_up(row, None)
            if following is None and (row.parent or operation.undo):  # else nobody can be waiting for it
                signals.ended(row.uuid, "done", None)
            if operation.undo and not isinstance(outcome, Done):
                stored = OperationRow.known("uuid", row.uuid)
                if stored.cancel is not None:  # while the step ran: it waits for nothing
                    turn_back(stored, stored.cancel)

        self._write(also, step=following, attempt=0 if moved else row.attempt, **columns)
        row.step, row.attempt = following, 0 if moved else row.attempt
        row.undo, row.past_return = columns.get("undo", row.undo), row.past_return or no_return
        return isinstance(outcome, Done) and following is not None

    def _turn_back(self, error: Exception) -> bool:
        """The operation fails, or was cancelled: what has a way back goes it first, the step that failed too."""
        row, step = self.row, self.operation.step
        spans.failed(error)
        stored = self.operation.context.store.read(lambda: OperationRow.known("uuid", row.uuid))
        if stored.fence != row.fence:
            raise FenceLost
        row.cancel = stored.cancel
        if row.cancel is not None:
            error = Failed(row.cancel)
        message = self.operation.failure(error)[:MOST_DETAILS]
        log.warning("%s of %s failed at %s: %s", row.kind, row.subject, step, message)
        back = [*row.undo, step] if step in self.operation.undo and step not in row.undo else row.undo
        if not back or row.past_return:
            self._fail(error, message)
            return False

        def also() -> None:
            self.operation.step_finished(step, message)
            cancel_children(row.uuid, message)

        self._write(also, state="undoing", step=back[-1], undo=back, attempt=0, not_before=0.0, error=message)
        row.state, row.step, row.undo, row.attempt, row.error = "undoing", back[-1], back, 0, message
        return True

    def _undo(self) -> bool:
        """Go one way back. What can't be gone is told in the log, and the others are gone all the same."""
        operation, row = self.operation, self.row
        step = row.undo[-1]
        name = f"{row.kind}.{step}.undo"
        crash_point(f"{name}.begun")
        outcome: Done | RetryAfter = Done()
        try:
            outcome = getattr(operation, operation.undo[step])()
        except (FenceLost, StoreUnavailable):
            raise
        except Exception as error:
            row.attempt += 1
            if row.attempt < UNDO_TRIES:
                log.warning("%s of %s: %s", name, row.subject, error)
                outcome = RetryAfter(seconds=UNDO_PAUSE_S * row.attempt)
            else:
                log.exception("%s of %s failed %d times; skipping this cleanup", name, row.subject, row.attempt)
        crash_point(f"{name}.done")
        commit = outcome.commit or (lambda: None)
        if isinstance(outcome, RetryAfter):
            self._write(commit, attempt=row.attempt, not_before=self._now() + outcome.seconds)
            return False
        left = row.undo[:-1]
        if left:
            self._write(commit, step=left[-1], undo=left, attempt=0)
            row.step, row.undo, row.attempt = left[-1], left, 0
        else:
            message = row.error or "the operation failed"
            self._fail(Failed(message), message, commit)
        crash_point(f"{name}.committed")
        self._acknowledge()
        return bool(left)

    def _fail(self, error: Exception, message: str, first: Callable[[], Any] = lambda: None) -> None:
        row, operation = self.row, self.operation
        state = "failed" if row.cancel is None else "cancelled"
        commit = operation.gave_up(error)

        def also() -> None:
            first()
            commit()
            if row.state != "undoing":  # else the step that failed has said so
                operation.step_finished(operation.step, message)
            operation.record_failure(row, message)
            cancel_children(row.uuid, message)
            signals.ended(row.uuid, state, message)
            wind_up(row, message)

        self._write(also, state=state, error=message, undo=[], finished_at=now())

    def _acknowledge(self) -> None:
        """What the answers said is in the store: hosts need not keep them any longer."""
        asked, self.operation.asked = list(self.operation.asked), set()
        if asked:
            self.operation.context.bus.acknowledge(asked)

    def _write(self, also: Callable[[], Any], **columns: Any) -> None:
        """Record, if the operation is still ours. Raises FenceLost."""
        row, operation = self.row, self.operation

        def closure() -> str | None:
            ours = {"uuid": row.uuid, "fence": row.fence, "state": row.state}
            always = {"data": operation.data_to_store(), "lease_until": self._now() + LEASE_S}
            if OperationRow.change(ours, **{**always, **columns}) != 1:
                raise FenceLost
            also()
            (cancel, _), *later = DATABASE.rows(_AND_LATER, (row.subject, row.id, row.id))
            for _, data in later:
                operation.show_queued(OperationRow.data.python_value(data))
            return cancel

        row.cancel = operation.context.store.write(closure)


def end_in_fault(row: OperationRow, message: str, *, clean_up: bool = True) -> None:
    """In a transaction: the way out where the operation's own end can't be written. It fails, and its subject shows
    why. Without `clean_up`, no code of the operation runs, and no notification is sent."""
    message = message[:MOST_DETAILS]
    ours = {"uuid": row.uuid, "fence": row.fence, "state": row.state}
    if OperationRow.change(ours, state="failed", error=message, finished_at=now()) != 1:
        return
    cancel_children(row.uuid, message)
    signals.ended(row.uuid, "failed", message)
    hooks = kinds.hooks_for(row) if clean_up else kinds.FALLBACKS.get(row.subject_kind, kinds.BaseKind)
    hooks.record_failure(row, message)
    hooks.mark_subject_failed(row, message)
    if clean_up:
        wind_up(OperationRow.known("uuid", row.uuid), message)
    elif isinstance(row.data, dict):
        OperationRow.change({"uuid": row.uuid}, data={key: row.data[key] for key in row.data if key != "secret"})
