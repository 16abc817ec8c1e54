"""What every operation is: a row, its steps, and the ways a step can end."""

from __future__ import annotations

import contextlib
import copy
import logging
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

import gevent

from nova0.controller.conductor import cancellation, instance_actions, signals
from nova0.controller.conductor.kinds import Kind
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import FaultRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import Store, StoreUnavailable, Topic, notify
from nova0.controller.hosts import debts
from nova0.controller.hosts.liveness import HostLiveness
from nova0.controller.hosts.own_faults import is_own_fault
from nova0.controller.scheduler.scheduler import Scheduler
from nova0.mesh.bus import Bus
from nova0.mesh.errors import BadArguments, Busy, CallTimeout, Cancelled, MeshError, OutcomeUnknown, Unreachable
from nova0.objects.errors import StartRefused
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)

Commit = Callable[[], Any]

ASK_AGAIN_S = 0.3  # first pause before a step is asked again; doubles up to ASK_AGAIN_MOST_S
ASK_AGAIN_MOST_S = 3.0
AT_ONCE = 200  # operations under way; more wait their turn in the store
START_TRIES = 10
NEW_ID_TRIES = 10  # under another id, of one call whose outcome the host says is lost
HOST_TIMEOUT_S = 30.0  # how long a host that is not known to be down may stay silent
UNDO_TIMEOUT_S = 2.0  # the same, where it is to take something back: it may do that later
PROGRESS_EVERY_S = 0.5  # between two writes of progress


@dataclass(kw_only=True)
class OperationContext:
    """What the steps of operations work with: store, bus, scheduler, liveness of hosts."""

    store: Store
    bus: Bus
    scheduler: Scheduler
    liveness: HostLiveness
    cluster_id: str
    state_dir: Path
    networks_changed: Callable[[list[str]], None]
    asked: Counter[str] = field(default_factory=Counter)  # host -> operations that wait for its answer
    instead_of_step: Callable[[Operation], RetryAfter | None] = lambda operation: None  # faults on demand


@dataclass(kw_only=True)
class Done:
    """A step is done: `commit` is written in one transaction with the record that it is.
    `next` names the step to go on with; None: the one that follows."""

    commit: Commit | None = None
    next: str | None = None
    then: Callable[[], None] | None = None  # after the commit, in the loop; may be lost
    no_return: bool = False  # this commit is the point of no return: it is not made where a cancel came first


@dataclass(kw_only=True)
class RetryAfter:
    """The step can't be done yet: run it (or to `next`) after `seconds`. Others may work on the subject meanwhile,
    unless it stays `at_work`."""

    seconds: float
    at_work: bool = False
    commit: Commit | None = None
    next: str | None = None


@dataclass(kw_only=True)
class Wait:
    """Nothing is to be done until something happens: a person's word, a host's return, another operation's end. Nothing
    is held meanwhile, and others may work on the subject. `signals.send(signal, value)` goes on with the step `then`,
    which finds the value in `data["signal"]`; after `timeout_s`, if there is one, it is the step `or_else`."""

    signal: str
    then: str
    timeout_s: float | None = None
    or_else: str = ""
    commit: Commit | None = None


class HostSilent(MeshError):
    """A host that was asked gives no answer: it may be down, cut off, or held."""


MOST_DETAILS = 16_384  # of a failure, in characters: a host may say megabytes


class Failed(MeshError):
    """The operation can't be done; the message is for the user's eyes."""


class FenceLost(Exception):
    """Another took this operation, or it was superseded: whoever held it must change nothing more."""


class Interrupted(Exception):
    """The operation was cancelled or superseded while its step asked a host. It is no fault of that host."""


class HostHasEnough(Exception):
    """As many operations wait for that host as it leaves places for others: the step runs again a little later."""


class StepAgain(Exception):
    """Raised by a commit that finds the store changed since its step read it: nothing is written, and the
    step runs again (`row.attempt` grows)."""


@dataclass
class Operation(Kind, ABC):
    """One taken-up operation. Subclasses set `steps` (method names, in order) and what `Kind` names.

    A step that leaves something behind may have a way back in `undo` (step -> method). When the operation fails or is
    cancelled, the ways back of all steps that were done, and of the one that was not, run from the last to the first;
    each may find nothing to do, or run twice, and comes to the same end."""

    steps: ClassVar[tuple[str, ...]] = ()
    final: ClassVar[str] = ""  # once this step begins there is no way back: no cancel, and no undo after a failure
    aborts: ClassVar[dict[str, str]] = {}  # step -> method that makes it end soon, called beside it by a cancel

    row: OperationRow
    context: OperationContext
    data: dict[str, Any] = field(init=False)
    asked: set[str] = field(init=False, default_factory=set)  # request ids whose answers hosts still keep
    _interrupted: bool = field(init=False, default=False)  # cancelled or superseded while it is under way here
    _in_step: bool = field(init=False, default=False)  # forth: a way back is never interrupted
    _aborting: gevent.Greenlet | None = field(init=False, default=None)
    _progress_at: float = field(init=False, default_factory=time.monotonic)

    def __post_init__(self) -> None:
        self.data = self.row.data

    @classmethod
    def end_others(cls, row: OperationRow) -> list[str]:
        """In the transaction in which an operation that `supersedes` is taken up: end what is at work on its subject.
        The uuids of what was ended."""
        return cancellation.supersede(row.subject, by=row.uuid)

    def run_step(self) -> Done | RetryAfter | Wait:
        """Do the step that is due. It is over only when its abort is, too."""
        self._in_step = True
        try:
            outcome: Done | RetryAfter | Wait = getattr(self, self.step)()
            return outcome
        finally:
            self._in_step = False
            if self._aborting is not None:
                self._aborting.join()

    def interrupt(self) -> None:
        """It was cancelled or superseded: the step under way waits for no host any longer, and is aborted, once."""
        if self._interrupted:
            return
        self._interrupted = True
        if self._in_step:
            asked = list(self.asked)
            if self.step in self.aborts:
                self._aborting = gevent.spawn(copy.copy(self)._abort)
            self.context.bus.cancel(asked)

    def _abort(self) -> None:
        self._in_step = False  # of a copy, which may still ask hosts
        try:
            getattr(self, self.aborts[self.step])()
        except Exception:
            log.exception("%s of %s: step %s could not be aborted", self.kind, self.uuid, self.step)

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

    def step_ended(self) -> None:
        """A step ended and is recorded, or will be run again, however it went: let go what it held in memory."""

    @property
    def uuid(self) -> str:
        """The server this is about."""
        return self.row.subject

    def event(self, step: str) -> str:
        """What the server's history calls that step."""
        return step

    def following(self, step: str) -> str | None:
        """The step after `step`; None after the last."""
        at = self.steps.index(step) + 1
        return self.steps[at] if at < len(self.steps) else None

    def failure(self, error: Exception) -> str:
        """What its user reads of an error of the step under way."""
        return message_of(error)

    @abstractmethod
    def gave_up(self, error: Exception) -> Commit:
        """What to write when a step raised for good; the operation is recorded as failed with it."""

    def instance(self) -> InstanceRow:
        """The server's row as it is now."""
        return self.context.store.read(lambda: InstanceRow.known("uuid", self.uuid))

    def write(self, commit: Commit) -> None:
        """Write in the middle of a step, if the operation is still ours. Raises FenceLost."""
        row = self.row

        def closure() -> None:
            ours = OperationRow.select(OperationRow.id).where(
                OperationRow.uuid == row.uuid, OperationRow.fence == row.fence, OperationRow.state == row.state
            )
            if not ours.exists():
                raise FenceLost
            commit()

        self.context.store.write(closure)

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

    @property
    def step(self) -> str:
        """The step being done."""
        return self.row.step or self.steps[0]

    def request_id(self, method: str) -> str:
        """The id this step's call bears in the mesh: the same whenever it is asked again."""
        step = f"{self.step}.undo" if self.row.state == "undoing" else self.step
        made = f"{self.row.uuid}:{step}:{method}:{self.data.get('round', 0)}.{self.row.attempt}"
        self.asked.add(made)
        return made

    def child(self, kind: str, subject: str, then: str, data: dict[str, Any] | None = None) -> Wait:
        """Have another operation do a part, and go on with `then` at its end: `data["signal"]` is then its `state`
        (done, failed, cancelled) and `error`."""
        uuid, row = new_id(), self.row

        def commit() -> None:
            OperationRow.create(
                uuid=uuid, parent=row.uuid, kind=kind, subject=subject, data=data or {}, request_id=row.request_id,
                user_id=row.user_id, project_id=row.project_id,
            )  # fmt: skip
            signals.work_recorded()

        return Wait(signal=uuid, then=then, commit=commit)

    def undo_on_host(self, host: str, method: str, *args: Any) -> Done:
        """Ask a host to take back what it did. A host that is silent owes it, and does it when it answers again: nobody
        waits for that."""
        try:
            self.ask(host, method, *args, timeout_s=UNDO_TIMEOUT_S)
        except (HostSilent, HostHasEnough) as error:
            log.warning("%s of %s: call to %s (%s) deferred: %s", self.kind, self.uuid, host, method, error)
            return Done(commit=lambda: debts.owe(host, method, *args))
        return Done()

    def pay_debts(self) -> None:
        """Have hosts do what they owe for this server, as far as they answer."""
        context, silent = self.context, set()
        for debt in context.store.read(lambda: debts.of_server(self.uuid)):
            if debt.host in silent or context.liveness.is_down(debt.host):
                silent.add(debt.host)
                continue
            try:
                with self._asking(debt.host):
                    debts.pay(context.store, context.bus, debt, HOST_TIMEOUT_S)
            except (*debts.NOT_NOW, HostHasEnough) as error:
                log.warning(
                    "%s of %s: call to %s (%s) deferred: %s", self.kind, self.uuid, debt.host, debt.method, error
                )
                silent.add(debt.host)

    def next_round(self) -> None:
        """Steps run from here on are new requests, not the same asked again. Recorded with the step."""
        self.data["round"] = self.data.get("round", 0) + 1

    def host(self, name: str, method: str, on_progress: Callable[[Any], None] | None = None) -> ComputeAPI:
        """The stub through which this step asks a host."""
        return self.context.bus.stub(
            ComputeAPI,
            name,
            request_id=self.request_id(method),
            context=instance_actions.about(self.row),
            on_progress=on_progress,
        )

    def ask(
        self,
        host: str,
        method: str,
        *args: Any,
        on_progress: Callable[[Any], None] | None = None,
        timeout_s: float = HOST_TIMEOUT_S,
    ) -> Any:
        """Ask a host, again under the same id while it is not known to be down.

        Raises HostSilent when it is down or stays silent; an outcome that was lost in a crash of the
        host is asked under a new id (every method here is idempotent on the host), NEW_ID_TRIES times. Other
        errors are the host's own. HostHasEnough and Interrupted are the engine's to catch."""
        try:
            with self._asking(host):
                return self._ask(host, method, args, on_progress=on_progress, timeout_s=timeout_s)
        except MeshError as error:
            if is_own_fault(method, error):
                self.context.scheduler.failed(host)
            raise

    @contextlib.contextmanager
    def _asking(self, host: str) -> Iterator[None]:
        asked = self.context.asked
        if asked[host] >= AT_ONCE - asked.total():
            raise HostHasEnough(host)
        asked[host] += 1
        try:
            yield
        finally:
            asked[host] -= 1
            if not asked[host]:
                del asked[host]

    def _ask(
        self,
        host: str,
        method: str,
        args: tuple[Any, ...],
        *,
        on_progress: Callable[[Any], None] | None,
        timeout_s: float,
    ) -> Any:
        deadline = time.monotonic() + timeout_s
        pause, retries = ASK_AGAIN_S, 0
        while True:
            self.raise_if_interrupted()
            try:
                return getattr(self.host(host, method, on_progress), method)(*args)
            except (OutcomeUnknown, Cancelled, BadArguments) as error:
                self.raise_if_interrupted()
                if isinstance(error, BadArguments) and not error.data.get("used"):
                    raise
                # "used": asked before a restart, or before the disk was full; what is to be told has changed since.
                self.row.attempt += 1
                self._record_attempt()
                retries += 1
                if retries >= NEW_ID_TRIES:
                    raise HostSilent(
                        f"{host} did not report the result of {method} after {retries} attempts ({error.message}): "
                        "see the log of that host"
                    ) from error
                if retries > 1:
                    gevent.sleep(pause)
                    pause = min(pause * 2, ASK_AGAIN_MOST_S)
            except (CallTimeout, Unreachable, Busy) as error:
                if self.context.liveness.is_down(host) or time.monotonic() > deadline:
                    raise HostSilent(
                        f"{host} is unreachable ({method}: {error.message}): see `nova0 agents` and the log of that "
                        "host"
                    ) from error
                gevent.sleep(pause)
                pause = min(pause * 2, ASK_AGAIN_MOST_S)

    def raise_if_interrupted(self) -> None:
        if self._interrupted and self._in_step:
            raise Interrupted

    def ask_to_start(self, host: str, method: str, *args: Any) -> Any:
        """`ask`, for methods that need our start permission. Where the host could not get it from us (we were
        away, or it was too slow) nothing was started, and it is asked again. Raises also StartRefused."""
        for _ in range(START_TRIES):
            try:
                return self.ask(host, method, *args)
            except StartRefused as error:
                if not (error.data.get("unanswered") or error.data.get("expired")):
                    raise
                last = error
                log.info("%s: retrying (%s)", method, error.message)
                self.row.attempt += 1
                self._record_attempt()
                gevent.sleep(ASK_AGAIN_S)
        raise last

    def _record_attempt(self) -> None:
        row = self.row
        self.write(lambda: OperationRow.change({"uuid": row.uuid}, attempt=row.attempt))


def message_of(error: Exception) -> str:
    return getattr(error, "message", None) or f"{type(error).__name__}: {error}"


def raise_generation(uuid: str) -> int:
    """In a transaction: calls that are still on their way to a host are Stale once it has seen the number returned."""
    generation = InstanceRow.known("uuid", uuid).generation + 1
    InstanceRow.change({"uuid": uuid}, generation=generation)
    return generation


def record_fault(uuid: str, message: str, host: str | None, details: str = "", code: int = 500) -> None:
    """In a transaction: what a user sees as `fault` while the server is in ERROR."""
    details = (details or message)[:MOST_DETAILS]
    FaultRow.create(instance_uuid=uuid, code=code, message=message[:255], details=details, host=host)


def set_instance(uuid: str, **columns: Any) -> None:
    """In a transaction: change some columns of a server."""
    columns.setdefault("updated_at", now())
    InstanceRow.change({"uuid": uuid}, **columns)
    if columns.get("task_state", "") is None:
        notify(Topic.AT_REST, uuid)


def finish_action(operation: Operation, error: str | None = None) -> None:
    """In a transaction: the action a user sees ends. An operation that another one began has none."""
    if "action_id" in operation.data:
        instance_actions.action_finished(operation.action_id, error)
