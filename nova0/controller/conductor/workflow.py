"""The base of workflows: their progress, their caller, and the way in which they repeat and wait."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import cached_property
from typing import TypeVar

import gevent
import msgspec

from nova0.controller.auth.assignments import implied
from nova0.controller.caller import Caller
from nova0.controller.conductor import queue
from nova0.controller.conductor.base import Commit, Done, Operation, RetryAfter
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.changes.batch import ADMINS, change
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import Topic, notify

SUBJECT_KIND = "workflow"
SLICE_S = 1.0  # A step records its progress, and lets the controller stop, after this time.
POLL_INTERVAL_S = 0.05


class Result(msgspec.Struct, kw_only=True):
    """What a workflow did with one resource."""

    kind: str
    id: str
    name: str
    outcome: str = "failed"
    location: str = ""
    error: str = ""
    note: str | msgspec.UnsetType = msgspec.UNSET  # A limitation of a successful outcome.


class Progress(State, kw_only=True):
    """The part of a workflow's state that clients see."""

    label: str  # The name of the subject.
    stage: str = ""
    done: int = 0
    total: int = 0
    results: list[Result] = []
    waited_s: float = 0.0  # The time since the last progress, not counting any downtime of the controller.


StateT = TypeVar("StateT", bound=Progress)


class Workflow(Operation[StateT]):
    """An operation whose steps call services. A step must be safe to repeat, because each call commits separately."""

    subject_kind = SUBJECT_KIND
    cancellable = True
    admin_only = True  # Otherwise the project that started the workflow can also see and cancel it.

    @classmethod
    def record(cls, context: RequestContext, subject: str, state: StateT) -> OperationRow:
        """Queue the workflow inside a transaction. Workflows with the same subject run one after another."""
        row = queue.add(cls, context, subject, state)
        cls.publish(row)
        return row

    @classmethod
    def publish(cls, row: OperationRow) -> None:
        """Announce a change of the workflow on the event stream when the transaction commits."""
        notify(Topic.CHANGES, change("operations", ADMINS if cls.admin_only else row.project_id, row.uuid))

    @classmethod
    def send_notification(cls, row: OperationRow, phase: str, error: str | None = None) -> None:
        cls.publish(row)

    def step_finished(self, step: str, error: str | None = None) -> None:
        self.publish(self.row)

    def gave_up(self, error: Exception) -> Commit:
        return lambda: None

    @cached_property
    def caller(self) -> Caller:
        """An administrator who acts in the name of the user who started the workflow."""
        row, services = self.row, self.context.services
        assert services is not None and self.admin_only
        context = RequestContext(
            request_id=row.request_id,
            user_id=row.user_id,
            project_id=row.project_id,
            roles=frozenset(implied(["admin"])),
        )
        return Caller(context=context, services=services)

    def in_slices(self, work: Iterator[bool]) -> Done | RetryAfter:
        """Run a step that yields True after each item and False while it waits. Each slice starts the step again."""
        deadline = time.monotonic() + SLICE_S
        for progressed in work:
            self.raise_if_interrupted()
            self.state.waited_s = 0.0 if progressed else self.state.waited_s + POLL_INTERVAL_S
            gevent.sleep(0 if progressed else POLL_INTERVAL_S)
            if time.monotonic() > deadline:
                return RetryAfter(seconds=0, at_work=True, commit=lambda: self.publish(self.row))
        self.state.waited_s = 0.0
        return Done()
