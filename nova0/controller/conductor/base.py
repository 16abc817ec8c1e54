"""The generic durable operation: its row, state and steps, the results of a step, and calls to hosts."""

from __future__ import annotations

import contextlib
import copy
import logging
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, ClassVar, Generic, TypedDict, TypeVar, get_args

import gevent

from nova0.controller.conductor import cancellation, kinds, signals
from nova0.controller.conductor.kinds import BaseKind
from nova0.controller.conductor.state import State
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import Store
from nova0.controller.hosts.liveness import HostLiveness
from nova0.controller.hosts.retry import RetryPolicy
from nova0.controller.scheduler.scheduler import Scheduler
from nova0.controller.services import Services
from nova0.mesh.bus import Bus
from nova0.mesh.errors import BadArguments, Busy, CallTimeout, Cancelled, MeshError, OutcomeUnknown, Unreachable
from nova0.mesh.surface import Surface
from nova0.system import fair_share
from nova0.trace import propagation

log = logging.getLogger(__name__)

Commit = Callable[[], Any]
StateT = TypeVar("StateT", bound=State)

ASK_AGAIN_S = 0.3  # first pause before a step is asked again; doubles up to ASK_AGAIN_MOST_S
ASK_AGAIN_MOST_S = 3.0
AT_ONCE = 200  # operations under way; more wait their turn in the store
NEW_ID_TRIES = 10  # under another id, of one call whose outcome the host says is lost
HOST_TIMEOUT_S = 30.0  # how long a host that is not known to be down may stay silent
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
    ports_changed: Callable[[str], None] = lambda server: None  # It notifies the networks that a server affects.
    services: Services | None = None  # Workflows use it to call services.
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
    with_next: bool = False  # The next step only writes to the store, so both can be recorded in one transaction.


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


def retry_step(policy: RetryPolicy, error: Exception, *, attempts: int = 0, elapsed_s: float = 0.0) -> RetryAfter:
    """Run the step again without releasing its subject, or raise `error` if the policy is exhausted."""
    if policy.is_exhausted(attempts=attempts, elapsed_s=elapsed_s):
        raise error
    return RetryAfter(seconds=policy.pause_s, at_work=True)


class CallOptions(TypedDict, total=False):
    """The keyword arguments of `Operation.ask`."""

    on_progress: Callable[[Any], None]
    timeout_s: float


@dataclass
class Operation(BaseKind, ABC, Generic[StateT]):
    """A running operation on any subject. A subclass of `Operation[ItsState]` sets `kind`, `subject_kind` and `steps`
    (method names, in order).

    A step that leaves something behind may have a way back in `undo` (step -> method). When the operation fails or is
    cancelled, the ways back of all steps that were done, and of the one that was not, run from the last to the first;
    each may find nothing to do, or run twice, and comes to the same end."""

    steps: ClassVar[tuple[str, ...]] = ()
    final: ClassVar[str] = ""  # once this step begins there is no way back: no cancel, and no undo after a failure
    aborts: ClassVar[dict[str, str]] = {}  # step -> method that makes it end soon, called beside it by a cancel
    surface: ClassVar[type[Surface]]  # The RPC interface that `ask` calls, if the operation calls hosts.
    _state_type: ClassVar[type[Any]] = State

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

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        for base in vars(cls).get("__orig_bases__", ()):
            for argument in get_args(base):
                if isinstance(argument, type) and issubclass(argument, State):
                    cls._state_type = argument

    @cached_property
    def state(self) -> StateT:
        """The typed view of `data`. It is stored with each step's result, before the step's `commit` runs."""
        return self.state_of(self.row)

    @classmethod
    def state_of(cls, row: OperationRow) -> StateT:
        """Return the state of a stored operation, for hooks that only have its row."""
        return cls._state_type.of(row.data)

    def data_to_store(self) -> dict[str, Any]:
        """Return `data` with all changes to `state`."""
        if "state" in vars(self):
            self.state.flush()
        return self.data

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
        """Receive the progress of a call. Subclasses show it on their subject."""

    def step_started(self, step: str) -> None:
        """Record the start of any step but the first. This hook runs in the transaction of the preceding step."""

    def step_finished(self, step: str, error: str | None = None) -> None:
        """Record the result of a step. This hook runs in the step's transaction."""

    def show_queued(self, data: dict[str, Any]) -> None:
        """Keep a later operation visible on the subject. This hook gets its `data` in each step's transaction."""

    def step_ended(self) -> None:
        """A step ended and is recorded, or will be run again, however it went: let go what it held in memory."""

    @property
    def uuid(self) -> str:
        """The ID of the subject."""
        return self.row.subject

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

    def write(self, commit: Commit) -> None:
        """Write in the middle of a step, if the operation is still ours. Raises FenceLost."""
        row = self.row

        def closure() -> None:
            ours = "uuid = ? AND fence = ? AND state = ?"
            if not OperationRow.where(ours, row.uuid, row.fence, row.state, names=("id",)):
                raise FenceLost
            commit()

        self.context.store.write(closure)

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
                subject_kind=kinds.known().get(kind, type(self)).subject_kind,
            )  # fmt: skip
            signals.work_recorded()

        return Wait(signal=uuid, then=then, commit=commit)

    def next_round(self) -> None:
        """Steps run from here on are new requests, not the same asked again. Recorded with the step."""
        self.data["round"] = self.data.get("round", 0) + 1

    def host(self, name: str, method: str, on_progress: Callable[[Any], None] | None = None) -> Any:
        """The stub through which this step asks a host."""
        return self.context.bus.stub(
            self.surface,
            name,
            request_id=self.request_id(method),
            context=call_context(self.row),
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
            self._call_failed(host, method, error)
            raise

    def _call_failed(self, host: str, method: str, error: MeshError) -> None:
        """React to an error before `ask` raises it."""

    @contextlib.contextmanager
    def _asking(self, host: str) -> Iterator[None]:
        asked = self.context.asked
        if not fair_share.admits(AT_ONCE, used=asked.total(), own=asked[host]):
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
        policy = RetryPolicy(
            pause_s=ASK_AGAIN_S, max_pause_s=ASK_AGAIN_MOST_S, max_attempts=NEW_ID_TRIES, timeout_s=timeout_s
        )
        began, pause, retries = time.monotonic(), 0.0, 0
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
                if retries >= policy.max_attempts:
                    raise HostSilent(
                        f"{host} did not report the result of {method} after {retries} attempts ({error.message}): "
                        "see the log of that host"
                    ) from error
                if retries > 1:
                    gevent.sleep(pause := policy.next_pause(pause))
            except (CallTimeout, Unreachable, Busy) as error:
                if self.context.liveness.is_down(host) or policy.is_exhausted(elapsed_s=time.monotonic() - began):
                    if error.data.get("is_disk_full"):
                        message = f"the disk of {host} is full: free space there, and try again"
                        raise HostSilent(message, is_disk_full=True) from error
                    raise HostSilent(
                        f"{host} is unreachable ({method}: {error.message}): see `nova0 agents` and the log of that "
                        "host"
                    ) from error
                gevent.sleep(pause := policy.next_pause(pause))

    def raise_if_interrupted(self) -> None:
        if self._interrupted and self._in_step:
            raise Interrupted

    def _record_attempt(self) -> None:
        row = self.row
        self.write(lambda: OperationRow.change({"uuid": row.uuid}, attempt=row.attempt))


def message_of(error: Exception) -> str:
    return getattr(error, "message", None) or f"{type(error).__name__}: {error}"


def call_context(row: OperationRow) -> dict[str, Any]:
    """Return the request, project, user and trace of an operation, for its log lines and calls."""
    ids = {"request_id": row.request_id, "project_id": row.project_id, "user_id": row.user_id}
    return {**ids, **propagation.carried(row.data)}
