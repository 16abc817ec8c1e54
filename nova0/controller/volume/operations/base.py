"""What the operations on a volume share: how its host is asked, how long it is waited for, and how they end."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, ClassVar, Concatenate, ParamSpec, TypeVar, Unpack

from msgspec import field
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.conductor.base import (
    CallOptions,
    Commit,
    Done,
    Failed,
    HostSilent,
    Operation,
    RetryAfter,
    Wait,
    call_context,
    retry_step,
)
from nova0.controller.conductor.state import State
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import retry
from nova0.controller.hosts.own_faults import is_own_fault
from nova0.controller.hosts.stubs import intercept
from nova0.controller.volume import messages, notifications, work
from nova0.controller.volume.encryption import keys, wrapping
from nova0.controller.volume.orders import newer, on_the_wire
from nova0.controller.volume.tables import Stored, VolumeBackupRow, VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects.errors import ImageUnusable, NoSpace, NoValidHost, Stale
from nova0.objects.volume import Volume, VolumeKey
from nova0.rpcapi.volume import VolumeAPI
from nova0.system import atomic_file

declare(
    [
        cfg.IntOpt(
            "host_timeout",
            default=120,
            min=0,
            help="Seconds that a volume operation waits for an unreachable host before it fails. The default allows "
            "for a restart.",
        )
    ],
    group="volume",
)

P = ParamSpec("P")
R = TypeVar("R")
ASK_S = 8.0  # how long one that is not known to be down is asked in one go
COPY_S = 86_400.0  # for a call that copies a whole volume, as long as its host says that it is at work
COPIES = ("create", "revert", "reimage", "make_copy", "offer_copy", "take_copy")


class VolumeState(State):
    caught_up: bool = False  # Whether the generation was raised above the host's, after a database restore.
    unreachable_since: float | None = field(name="silent_since", default=None)  # In the current step.


VolumeStateT = TypeVar("VolumeStateT", bound=VolumeState)


class VolumeOperation(Operation[VolumeStateT]):
    """`order` raises the generation, so that no call of an earlier operation does anything from then on."""

    subject_kind = "volume"
    steps: ClassVar[tuple[str, ...]] = ("order", "act")
    action: ClassVar[str] = ""  # as a user message calls it
    during: ClassVar[tuple[str, ...]] = ()  # the statuses that are this operation's own
    failed: ClassVar[str] = "error"  # the status that follows them then
    overwrites: ClassVar[bool] = False  # its `act` destroys the volume's bytes

    def order(self) -> Done | RetryAfter:
        return Done(commit=self.raise_generation)

    def _call_failed(self, host: str, method: str, error: MeshError) -> None:
        if is_own_fault(method, error):
            self.context.scheduler.failed(host)

    def raise_generation(self, above: int = 0) -> None:
        VolumeRow.change({"id": self.uuid}, generation=max(self.stored().generation, above) + 1)

    def stored(self) -> VolumeRow:
        """In a transaction."""
        row = VolumeRow.one("id", self.uuid)
        if row is None:
            raise Failed(f"volume {self.uuid} was deleted")
        return row

    def volume(self) -> VolumeRow:
        return self.context.store.read(self.stored)

    def wrapped_key(self) -> str | None:
        """None: it is not encrypted."""
        return self.context.store.read(lambda: keys.wrapped(key_id) if (key_id := self.stored().key_id) else None)

    def key(self) -> VolumeKey | None:
        """For a call, never for `data`. Raises Locked."""
        wrapped = self.wrapped_key()
        return wrapping.unwrap(self.context.state_dir, wrapped) if wrapped else None

    def host(self, name: str, method: str, on_progress: Callable[[Any], None] | None = None) -> Any:
        about = call_context(self.row)
        return self.context.bus.stub(
            VolumeAPI,
            name,
            request_id=self.request_id(method),
            timeout_s=COPY_S if method in COPIES else None,
            context=about,
            on_progress=on_progress,
        )

    def agent(self, host: str, **options: Unpack[CallOptions]) -> VolumeAPI:
        """Return a typed stub for a host's volume agent. Its calls retry and fail like `ask`."""
        return intercept(VolumeAPI, partial(self.ask, host, **options))

    def tell(self, method: Callable[Concatenate[VolumeAPI, Volume, P], R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Ask the volume's host, at the generation that the store has: an attach may raise it at any time. Raises what
        `ask` raises."""
        while True:
            row = self.volume()
            if not row.host:
                raise Failed("the volume was never created in a pool: it can only be deleted")
            agent = self.agent(row.host, timeout_s=ASK_S)
            try:
                return getattr(agent, method.__name__)(on_the_wire(row), *args, **kwargs)
            except Stale as error:
                if self.volume().generation == row.generation:
                    self._catch_up(error, row.generation)
                self.next_round()

    def _catch_up(self, error: Stale, generation: int) -> None:
        known = newer(error, generation)
        if not known or self.state.caught_up:
            raise error
        if self.overwrites and self.step == "act":  # the step before has caught up: so this is a backup's operation
            raise Failed(
                "The database was restored, and the volume has been used since this request, so it was not "
                "overwritten again. Ask an administrator to reset its status."
            )
        self.state.caught_up = True
        self.write(lambda: self.raise_generation(known))

    def call_step(
        self,
        commit: Commit,
        method: Callable[Concatenate[VolumeAPI, Volume, P], Any],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> Done | RetryAfter:
        """A step that is one call, and `commit` after it."""
        try:
            self.tell(method, *args, **kwargs)
        except HostSilent as error:
            return self.later(error)
        return Done(commit=commit)

    def run_step(self) -> Done | RetryAfter | Wait:
        """Each step has all of `host_timeout`."""
        outcome = super().run_step()
        if isinstance(outcome, Done):
            del self.state.unreachable_since
        return outcome

    def later(self, error: Exception) -> RetryAfter:
        """The step runs again, and keeps its turn. Raises the error once `host_timeout` is over."""
        moment = self.context.store.clock.now()
        if self.state.unreachable_since is None:
            self.state.unreachable_since = moment
        policy = replace(retry.VOLUME_STEP, timeout_s=CONF.volume.host_timeout)
        return retry_step(policy, error, elapsed_s=moment - self.state.unreachable_since)

    @classmethod
    def about(cls, operation: OperationRow) -> Stored | None:
        """In a transaction: the row whose status tells of it."""
        return VolumeRow.one("id", operation.subject)

    def finish(self, status: str, **columns: Any) -> None:
        """In a transaction. A status that somebody has set meanwhile stays."""
        if row := self.about(self.row):
            work.change(row, status=status if row.status in self.during else row.status, **columns)
            notifications.add(f"{self.kind}.end", row)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if about := cls.about(row):
            if about.status in cls.during:
                work.change(about, status=cls.failed)
            notifications.add(f"{cls.kind}.error", about)

    def gave_up(self, error: Exception) -> Commit:
        def commit() -> None:
            if about := self.about(self.row):
                text = for_its_user(error, self.row.request_id)
                text = messages.record(about, self.action, text, self.row.request_id, controller=self.context.bus.host)
                if isinstance(about, VolumeBackupRow):
                    work.change(about, fail_reason=text)

        return commit


def for_its_user(error: Exception, request_id: str) -> str:
    """What a host says names it, and is for the log."""
    if isinstance(error, Failed | NoValidHost | wrapping.Locked):
        return error.message
    if isinstance(error, HostSilent):
        is_full = error.data.get("is_disk_full")
        what = "The disk of the volume's host is full." if is_full else "The volume's host is unreachable."
    elif atomic_file.is_full(error):
        what = "The controller's disk is full."
    elif isinstance(error, NoSpace):
        what = "The volume's pool is full."
    elif isinstance(error, ImageUnusable):
        what = "The image can't be fetched, is damaged, or does not fit the volume."
    else:
        what = "The volume's back end failed."
    return f"{what} An administrator can search the controller's log for {request_id}."
