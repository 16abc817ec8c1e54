"""Operations on servers. Plug-ins import everything that an operation needs from this module."""

from __future__ import annotations

import contextlib
import logging
import time
from functools import partial
from typing import Any, Unpack

import gevent

from nova0.controller.conductor import base, instance_actions, kinds
from nova0.controller.conductor.base import (
    ASK_AGAIN_MOST_S,
    ASK_AGAIN_S,
    AT_ONCE,
    HOST_TIMEOUT_S,
    MOST_DETAILS,
    NEW_ID_TRIES,
    PROGRESS_EVERY_S,
    CallOptions,
    Commit,
    Done,
    Failed,
    FenceLost,
    HostHasEnough,
    HostSilent,
    Interrupted,
    OperationContext,
    RetryAfter,
    StateT,
    StepAgain,
    Wait,
    message_of,
)
from nova0.controller.conductor.kinds import Kind
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import FaultRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import StoreUnavailable, Topic, notify
from nova0.controller.hosts import deferred_calls
from nova0.controller.hosts.own_faults import is_own_fault
from nova0.controller.hosts.stubs import intercept
from nova0.controller.notifications import outbox
from nova0.mesh.errors import MeshError
from nova0.objects import fields
from nova0.objects.errors import StartRefused
from nova0.objects.states import VmState
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)

__all__ = [
    "ASK_AGAIN_MOST_S", "ASK_AGAIN_S", "AT_ONCE", "HOST_TIMEOUT_S", "MOST_DETAILS", "NEW_ID_TRIES",
    "PROGRESS_EVERY_S", "START_TRIES", "UNDO_TIMEOUT_S", "Commit", "Done", "Failed", "FenceLost", "HostHasEnough",
    "HostSilent", "Interrupted", "Operation", "OperationContext", "RetryAfter", "ServerOperation", "StepAgain",
    "Wait", "finish_action", "message_of", "raise_generation", "record_fault", "set_instance",
]  # fmt: skip

START_TRIES = 10
UNDO_TIMEOUT_S = 2.0  # the same, where it is to take something back: it may do that later


class ServerOperation(Kind, base.Operation[StateT]):
    """An operation on a server. Its steps appear in the server's action history, and it calls compute agents."""

    surface = ComputeAPI

    @classmethod
    def send_notification(cls, row: OperationRow, phase: str, error: str | None = None) -> None:
        kind = kinds.known().get(row.kind, Kind)
        outbox.of_operation(row, f"{kind.notified_as or row.kind}.{phase}", kind.payload, error)

    @classmethod
    def record_failure(cls, row: OperationRow, message: str) -> None:
        if isinstance(row.data, dict) and isinstance(row.data.get("action_id"), int):
            instance_actions.action_finished(row.data["action_id"], message)

    @classmethod
    def mark_subject_failed(cls, row: OperationRow, message: str) -> None:
        if InstanceRow.one("uuid", row.subject) is not None:
            set_instance(row.subject, vm_state=VmState.ERROR, task_state=None)
            record_fault(row.subject, message, None)

    def step_started(self, step: str) -> None:
        if "action_id" in self.data:
            instance_actions.event_started(self.action_id, self.event(step))

    def step_finished(self, step: str, error: str | None = None) -> None:
        if "action_id" in self.data:
            instance_actions.event_finished(self.action_id, self.event(step), error, since=self.row.created_at)

    def show_queued(self, data: dict[str, Any]) -> None:
        """Keep the task state of the latest request, which also rejects conflicting requests."""
        if task := data.get("task_state"):
            InstanceRow.change({"uuid": self.uuid}, task_state=task)

    def compute(self, host: str, **options: Unpack[CallOptions]) -> ComputeAPI:
        """Return a typed stub for a host's compute agent. Its calls retry and fail like `ask`."""
        return intercept(ComputeAPI, partial(self.ask, host, **options))

    def starting(self, host: str, **options: Unpack[CallOptions]) -> ComputeAPI:
        """Return a typed stub for calls that need a start permission. They retry and fail like `ask_to_start`."""
        return intercept(ComputeAPI, partial(self.ask_to_start, host, **options))

    def _call_failed(self, host: str, method: str, error: MeshError) -> None:
        if is_own_fault(method, error):
            self.context.scheduler.failed(host)

    def progress(self, value: Any) -> None:
        """For `on_progress` of `ask`: a host's {"percent": 0 to 100} becomes the server's `progress`, written in the
        background. Whatever else a host says is ignored."""
        percent = value.get("percent") if isinstance(value, dict) else None
        if not isinstance(percent, int | float) or not 0 < percent <= 100:  # each later stage begins with 0
            return
        if time.monotonic() - self._progress_at < PROGRESS_EVERY_S:
            return
        self._progress_at = time.monotonic()

        def show() -> None:
            with contextlib.suppress(FenceLost, StoreUnavailable):  # it is over by now, or the store has said why not
                self.write(lambda: InstanceRow.change({"uuid": self.uuid}, progress=min(int(percent), 99)))

        if self._in_step:
            gevent.spawn(show)

    def event(self, step: str) -> str:
        """What the server's history calls that step."""
        return step

    def instance(self) -> InstanceRow:
        """The server's row as it is now."""
        return self.context.store.read_short(lambda: InstanceRow.known("uuid", self.uuid))

    def placed(self) -> tuple[InstanceRow, str]:
        """The server's row and the host it is placed on. Raises Failed where it is on none."""
        row = self.instance()
        if not row.host:
            raise Failed(f"server {self.uuid} is not assigned to a host")
        return row, row.host

    @property
    def action_id(self) -> int:
        """The row of what the user asked, whose steps are shown."""
        return int(self.data["action_id"])

    def undo_on_host(self, host: str, method: str, *args: Any) -> Done:
        """Ask a host to take back what it did. A host that is silent owes it, and does it when it answers again: nobody
        waits for that."""
        try:
            self.ask(host, method, *args, timeout_s=UNDO_TIMEOUT_S)
        except (HostSilent, HostHasEnough) as error:
            log.warning("%s of %s: call to %s (%s) deferred: %s", self.kind, self.uuid, host, method, error)
            return Done(commit=lambda: getattr(deferred_calls.enqueue(host), method)(*args))
        return Done()

    def pay_debts(self) -> None:
        """Have hosts do what they owe for this server, as far as they answer."""
        context, silent = self.context, set()
        for debt in context.store.read(lambda: deferred_calls.of_server(self.uuid)):
            if debt.host in silent or context.liveness.is_down(debt.host):
                silent.add(debt.host)
                continue
            try:
                with self._asking(debt.host):
                    deferred_calls.deliver(context.store, context.bus, debt, HOST_TIMEOUT_S)
            except (*deferred_calls.NOT_NOW, HostHasEnough) as error:
                log.warning(
                    "%s of %s: call to %s (%s) deferred: %s", self.kind, self.uuid, debt.host, debt.method, error
                )
                silent.add(debt.host)

    def ask_to_start(self, host: str, method: str, *args: Any, **options: Unpack[CallOptions]) -> Any:
        """`ask`, for methods that need our start permission. Where the host could not get it from us (we were
        away, or it was too slow) nothing was started, and it is asked again. Raises also StartRefused."""
        for _ in range(START_TRIES):
            try:
                return self.ask(host, method, *args, **options)
            except StartRefused as error:
                if not (error.data.get("unanswered") or error.data.get("expired")):
                    raise
                last = error
                log.info("%s: retrying (%s)", method, error.message)
                self.row.attempt += 1
                self._record_attempt()
                gevent.sleep(base.ASK_AGAIN_S)
        raise last


Operation = ServerOperation
kinds.FALLBACKS[ServerOperation.subject_kind] = ServerOperation


def raise_generation(uuid: str) -> int:
    """In a transaction: calls that are still on their way to a host are Stale once it has seen the number returned."""
    generation = InstanceRow.known("uuid", uuid).generation + 1
    InstanceRow.change({"uuid": uuid}, generation=generation)
    return generation


def record_fault(uuid: str, message: str, host: str | None, details: str = "", code: int = 500) -> None:
    """In a transaction: what a user sees as `fault` while the server is in ERROR."""
    details = (details or message)[:MOST_DETAILS]
    FaultRow.create(instance_uuid=uuid, code=code, message=fields.shortened(message), details=details, host=host)


def set_instance(uuid: str, **columns: Any) -> None:
    """In a transaction: change some columns of a server."""
    columns.setdefault("updated_at", now())
    InstanceRow.change({"uuid": uuid}, **columns)
    if columns.get("task_state", "") is None:
        notify(Topic.AT_REST, uuid)


def finish_action(operation: ServerOperation, error: str | None = None) -> None:
    """In a transaction: the action a user sees ends. An operation that another one began has none."""
    if "action_id" in operation.data:
        instance_actions.action_finished(operation.action_id, error)
