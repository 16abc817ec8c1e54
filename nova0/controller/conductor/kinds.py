"""What an operation declares of itself, as plain data: the API makes its route of it, the conductor its work, and the
comparison with hosts its rules. A file in `controller/compute/operations` is all that an operation needs here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache
from typing import Any, ClassVar

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.notifications.payloads import Payload
from nova0.controller.specs import registry
from nova0.objects.states import PowerState, TaskState, VmState
from nova0.system import plugins

ANY = None  # in place of a set of states: all
IDLE: frozenset[str | None] = frozenset({None})


@dataclass(frozen=True, kw_only=True)
class Rule:
    """When something may be asked of a server. `vm_states`, `task_states`: those in which it may, ANY for all."""

    vm_states: frozenset[str] | None = ANY
    task_states: frozenset[str | None] | None = IDLE
    lock_blocks: bool = True
    must_have_launched: bool = True
    must_have_host: bool = False


def on_a_host(*vm_states: VmState, lock_blocks: bool = True) -> Rule:
    """The usual rule: it is idle in one of these states."""
    return Rule(vm_states=frozenset(vm_states), must_have_host=True, lock_blocks=lock_blocks)


@dataclass(frozen=True, kw_only=True)
class Task:
    """What an action has done to a server."""

    name: str  # as a refusal calls it: Cannot 'pause' instance ...
    allowed: Rule
    state: TaskState | None  # of the server while it is done; None: more may be asked meanwhile, and waits its turn
    data: dict[str, Any] = field(default_factory=dict)  # what the operation is told
    supersedes: bool = False  # it does not wait for what is under way, but ends it
    again: bool = False  # asked again while it is under way it changes nothing, and is not refused
    quota: dict[str, int] = field(default_factory=dict)  # what more it takes of the project's quota: cores, ram (MiB)
    service_version: int = 0  # it is refused until all hosts have that: see objects.host.SERVICE_VERSION


@dataclass(frozen=True, kw_only=True)
class Awaited:
    """The request is answered when its operation has ended, or has `until` in its data; with `status` if it failed."""

    status: int
    until: str = ""
    before: str = "2.999"  # the microversion from which it is answered at once


@dataclass(frozen=True, kw_only=True)
class ServerAction:
    """What a user asks for by `POST /servers/{id}/action`.

    A plug-in also declares its request and response here. Built-in actions do so in `api/compute/action_handlers.py`.
    """

    name: str  # the key of the request's body: os-stop
    task: Task | dict[str, Task]  # where it depends on an attribute of the body: by its value, in upper case
    chosen_by: str = ""  # the name of that attribute
    body: dict[str, Any] = field(default_factory=dict)  # JSON schema, or {first microversion: schema}
    normalised: Callable[[Any], Any] | None = (
        None  # the body of the API's request, where microversions mean it otherwise
    )
    keeps: tuple[str, ...] = ()  # attributes of the body that the operation finds in its `data`
    needs: str = "member"  # the role
    since: str = "2.1"  # microversions in which it exists
    until: str = "2.999"
    success: int = 202
    awaited: Awaited | None = None
    answer: Callable[[Any, OperationRow], Any] | None = None  # of the API's request and the operation as recorded

    def task_of(self, body: Any) -> Task:
        """What is to be done for a checked body."""
        return self.task if isinstance(self.task, Task) else self.task[str(body[self.chosen_by]).upper()]

    def tasks(self) -> dict[str, Task]:
        """All of them, by what chooses each: "" where there is one."""
        return {"": self.task} if isinstance(self.task, Task) else self.task


class BaseKind:
    """The declarations of any operation, and the hooks that need only its row. The hooks run inside a transaction."""

    kind: ClassVar[str] = ""  # its name in the store
    subject_kind: ClassVar[str] = ""  # The type of resource that it works on, such as "server" or "volume".
    undo: ClassVar[dict[str, str]] = {}  # step -> the method that is its way back; without any it can't be cancelled
    cancellable: ClassVar[bool] = False  # Whether it can be cancelled even without `undo`, by stopping where it is.

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """In the transaction in which it fails or is superseded, begun or not: give up the rows that `accept` made."""

    @classmethod
    def send_notification(cls, row: OperationRow, phase: str, error: str | None = None) -> None:
        """Send the notification for the phase "start", "end" or "error"."""

    @classmethod
    def record_failure(cls, row: OperationRow, message: str) -> None:
        """Record in the subject's history that the operation failed, was cancelled or was superseded."""

    @classmethod
    def mark_subject_failed(cls, row: OperationRow, message: str) -> None:
        """Put the subject into an error state, because the operation cannot run or cannot record its result."""


class Kind(BaseKind):
    """The additional declarations of an operation on a server."""

    subject_kind: ClassVar[str] = "server"
    shown_as: ClassVar[str] = ""  # in os-instance-actions, where it is another
    notified_as: ClassVar[str] = ""  # in instance.NAME.start, .end and .error, where it is another
    actions: ClassVar[tuple[ServerAction, ...]] = ()  # that begin it
    survives_reboot: ClassVar[bool] = False  # a hard reboot waits for it, and does not end it
    starts_guest: ClassVar[bool] = False  # a host may start the server's guest while it is under way
    rests: ClassVar[tuple[VmState, PowerState] | None] = None  # how it leaves a server, and how the host then finds it

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        """In the request's transaction: look up what it names, and return more `data`. What is under "secret" there is
        erased when the operation ends. Raises ApiError: then nothing has changed."""
        return {}

    @classmethod
    def replaces_earlier(cls, row: InstanceRow, body: Any) -> bool:
        """Return whether a repeated request for a task with `again` begins a new operation instead of being ignored."""
        return False

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return "InstanceActionPayload", "1.8", {}


FALLBACKS: dict[str, type[BaseKind]] = {}  # By subject kind: the hooks for operations that this version does not know.


@cache
def known() -> dict[str, type[Any]]:
    """Return the class of every operation, by its kind."""
    packages = [f"nova0.controller.{package}" for spec in registry.specs() for package in spec.operations]
    return {kind.kind: kind for package in packages for module in plugins.modules(package) for kind in _of(module)}


def server_kinds() -> dict[str, type[Kind]]:
    """Return the classes of the operations on servers, by their kind."""
    return {name: kind for name, kind in known().items() if issubclass(kind, Kind)}


def hooks_for(row: OperationRow) -> type[BaseKind]:
    """Return the class of a stored operation, or the fallback for its subject if the kind is unknown."""
    return known().get(row.kind) or FALLBACKS.get(row.subject_kind, BaseKind)


def server_actions() -> dict[str, tuple[str, ServerAction]]:
    """All server actions that begin an operation: name -> its kind, and the action."""
    return {action.name: (kind.kind, action) for kind in server_kinds().values() for action in kind.actions}


def _of(module: Any) -> Iterator[type[BaseKind]]:
    for value in vars(module).values():
        if (
            isinstance(value, type)
            and issubclass(value, BaseKind)
            and value.kind
            and value.__module__ == module.__name__
        ):
            yield value
