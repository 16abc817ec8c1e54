"""Live migration: the guest goes to another host while it runs, with its memory, and its whole root disk unless
both have that on shared storage.

From `send` on the two hosts may finish it between them, so the engine can't take it back. However the sending ends,
`settle` asks both what became of the guest, and goes on or back by their word alone. Decision 38.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Concatenate, Literal, ParamSpec

import gevent
import msgspec
from msgspec import field
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute import migrations, start_permission
from nova0.controller.compute.instance_view import instance_of
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.compute.operations.staged import StagedOperation
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import (
    Commit,
    Done,
    Failed,
    HostSilent,
    RetryAfter,
    StepAgain,
    raise_generation,
    record_fault,
    set_instance,
)
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow, MigrationRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.hosts import deferred_calls, retry
from nova0.controller.network import facade as networks
from nova0.controller.scheduler.hosts import claims, compatibility
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoValidHost, Stale
from nova0.objects.host import MigrationMode, MigrationProgress
from nova0.objects.instance import storage_of
from nova0.objects.states import MigrationWish, PowerState, SourceState, TargetOrder, TargetState, TaskState, VmState
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)
P = ParamSpec("P")

declare(
    [
        cfg.IntOpt(
            "max_concurrent_live_migrations",
            default=1,
            min=1,
            max=4,
            help="Maximum concurrent live migrations from one host; further migrations are queued. Set this on the "
            "controller. Each migration uses one of libvirtd's five concurrent request slots.",
        )
    ]
)

QUEUED_S = 1.0  # between two looks for its turn
SETTLE_TIMEOUT_S = 5.0  # how long a host may be silent to one of them
PASSING_ON_S = 1.0  # the source passes frames on for so long after the other hosts were told
RESTART_S = 20.0  # after a cut: how long an agent may take to be back, for the guest to be sent again
MOST_SENDS = 3
MOST_NAMED = 3  # hosts in a refusal
FENCED = "fenced"  # in place of a host's answer; None is no answer

MIGRATE = Task(
    name="os-migrateLive",
    allowed=on_a_host(VmState.ACTIVE, VmState.PAUSED),
    state=TaskState.MIGRATING,
    service_version=1,
)


def order_for(source: str | None, block: bool) -> TargetOrder:
    """What the target is told, by the source's answer. A guest that is off for another reason than its move may have
    run on after the target got it: then the source has the newer disk. Of a fenced source that is given up; but
    a shared disk has what it wrote, and memory that is older would ruin it."""
    if source is None:
        return TargetOrder.HOLD
    return TargetOrder.RESUME if source == SourceState.LEFT or (source == FENCED and block) else TargetOrder.DISCARD


def has_arrived(source: str | None, target: str | None) -> bool | None:
    """Whether the server is the target's by these answers, or the source's; None while nobody can know."""
    if source == SourceState.RUNS or target in (TargetState.NOTHING, FENCED):
        return False
    return True if target in (TargetState.ARRIVED, TargetState.BROKEN) else None


class LiveMigrateOptions(msgspec.Struct, frozen=True, kw_only=True):
    host: str | None = None
    force: bool = False  # Whether the scheduler's filters are skipped for `host`.
    block_migration: bool | Literal["auto"] = "auto"


class LiveMigrateState(MoveState):
    run: bool = False  # Whether the guest runs or is paused.
    blanks: bool = False  # Whether the server has ephemeral or swap disks.
    post_copy: bool = False
    block_migration: bool | Literal["auto"] = field(name="block", default=True)  # As requested.
    failure_reason: str = field(name="why", default="")  # Why the transfer ended early.
    connection_lost: bool = field(name="cut", default=False)
    earlier_sends: int = field(name="sends", default=0)
    run_ids: list[str | None] = field(default_factory=list)  # The run IDs of both agents when the transfer began.
    agent_deadline: float = field(name="until", default=0.0)  # When to stop waiting for a restarted agent.
    shown_fault: str = field(name="unsettled", default="")  # The fault shown while the result is unknown.
    database_restored: bool = field(name="restored", default=False)  # The hosts are ahead of the database.
    source_needs_end: bool = field(name="owes_end", default=False)  # The source has not received end_outgoing.
    memory_lost: bool = field(name="broken", default=False)  # The guest arrived without all of its memory.


class LiveMigrate(Move[LiveMigrateState]):
    kind = "live_migrate"
    shown_as = "live-migration"
    notified_as = "live_migration"
    steps = ("begin", "schedule", "queue", "copy_snapshots", "prepare", "send", "copy", "settle", "release", "finish")
    final = "send"
    keeps_hardware = True
    actions = (ServerAction(name="os-migrateLive", task=MIGRATE, needs="manager"),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: LiveMigrateOptions) -> dict[str, Any]:
        host, forced, block = body.host, body.force, body.block_migration
        if host and not context.is_admin:
            raise Forbidden("Policy doesn't allow os_compute_api:os-migrate-server:migrate_live:host to be performed.")
        if forced and not host:
            raise BadRequest("force: a destination host must be specified.")
        if not block and (row.spec.blank_disks or not (storage_of(row.spec.disk) or row.spec.root_volume)):
            raise BadRequest(
                f"block_migration: the server's disk on {row.host} is not on shared storage: use true or auto "
                f"(`openstack server migrate --live-migration --block-migration {row.uuid}`)."
            )
        cls.check_host(host)
        if host == row.host:
            raise BadRequest(f"host: the server is on {host} already.")
        cls.check_snapshot_targets(row, host)
        return cls.recorded(row, context, "live-migration", row.spec.flavor) | {
            "host": host,
            "forced": forced,
            "run": row.vm_state == VmState.ACTIVE,
            "block": block,
            "blanks": bool(row.spec.blank_disks),
        }

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migration = MigrationRow.one("uuid", cls.state_of(row).migration_id)
        if migration is not None:
            status = "cancelled" if migration.wish == MigrationWish.ABORT else "error"
            migrations.set_status(migration.uuid, status, was=migrations.MOVING)

    @property
    def mode(self) -> MigrationMode:
        state = self.state
        return MigrationMode(block=not state.shares_disk, run=state.run, blanks=state.blanks, post_copy=state.post_copy)

    def schedule(self) -> Done | RetryAfter:
        """Among the hosts that can run its guest as it is; first those that have its disk."""
        if self.context.liveness.is_down(self.source):
            raise Failed(f"{self.source} is down: see `nova0 agents`; if it is dead, fence it and evacuate the server")
        spec, states = self.instance().spec, {view.host: view.state for view in self.context.scheduler.views()}
        if self.source not in states:
            raise Failed(f"the report of {self.source} can't be read: see `nova0 doctor`")
        unlike = {
            host: why for host in states if (why := compatibility.refusal(spec, states[self.source], states[host]))
        }
        block = self.state.block_migration
        apart = self.without_its_disk() if storage_of(spec.disk) and block is not True else []
        if not block:
            unlike |= {host: f"{host} does not have the shared storage of the server's disk" for host in apart}
        if self.state.host in unlike:
            raise NoValidHost(f"No valid host was found. {unlike[self.state.host]}")
        for avoided in (apart, []) if apart and block else ([],):
            self.state.avoid = [self.source, *unlike, *avoided]
            try:
                scheduled = super().schedule()
                break
            except NoValidHost as error:
                if not avoided:
                    raise NoValidHost("; ".join([error.message, *list(unlike.values())[:MOST_NAMED]])) from error
        both = (states.get(host) for host in (self.source, self.target))
        self.state.post_copy = self.state.run and all(state and state.permits_post_copy for state in both)
        shared = block is not True and storage_of(self.state.disk) == storage_of(spec.disk) != ""
        self.state.shares_disk = shared or bool(spec.root_volume)
        return scheduled

    def claimed(self) -> None:
        migrations.set_target(self.state.migration_id, "queued", self.target)
        set_instance(self.uuid, progress=0)

    def queue(self) -> Done | RetryAfter:
        """In the order in which they were asked for."""

        def is_due() -> bool:
            table, own = MigrationRow, MigrationRow.known("uuid", self.state.migration_id)
            ahead = table.status.in_(("preparing", "running")) | ((table.status == "queued") & (table.id < own.id))
            others = table.select().where(table.source_compute == self.source, ahead).count()
            return bool(others < CONF.max_concurrent_live_migrations)

        def commit() -> None:
            if not is_due():
                raise StepAgain
            migrations.set_status(self.state.migration_id, "preparing")

        return Done(commit=commit) if self.context.store.read(is_due) else RetryAfter(seconds=QUEUED_S, at_work=True)

    def prepare(self) -> Done:
        """Networks, a disk and a definition on the target, and its start permission ahead."""
        self._prepare()

        def commit() -> None:
            for host in (self.source, self.target):  # an old fence would be taken for that host's word
                if (row := HostRow.one("host", host)) is None or row.forced_down:
                    raise Failed(
                        f"{host} is fenced or has left the cluster: if it is healthy, run `nova0 fence --undo {host}`"
                    )
            start_permission.give_ahead(self.uuid, self.target, after=self.source)
            migrations.set_status(self.state.migration_id, "running")

        return Done(commit=commit)

    def _prepare(self) -> None:
        self.state.run_ids = self._run_ids()
        if not self.mode.block:
            self.link()
        self.compute(self.target).prepare_incoming(*self.planned(), self.mode)
        # QEMU sends the latest state too, but writes it to disk only when the guest resumes.
        self.write_firmware_state(self.read_firmware_state())

    def _run_ids(self) -> list[str | None]:
        """None for a host that is fenced, or has left."""
        rows = self.context.store.read(lambda: [HostRow.one("host", host) for host in (self.source, self.target)])
        return [row.state.get("run_id", "") if row and not row.forced_down else None for row in rows]

    def send(self) -> Done:
        generation, mode = self.instance().generation, self.mode
        try:
            tickets = self.compute(self.target).offer_incoming(self.uuid, generation, self.source, mode)
            target = self.context.store.read(lambda: HostRow.one("host", self.target))
            tunnel_address = target.state.get("tunnel_address", "") if target else ""
            self.compute(self.source).begin_outgoing(self.uuid, generation, self.target, tunnel_address, tickets, mode)
        except MeshError as error:
            return self._sent(error.message, isinstance(error, HostSilent))
        return Done()

    def copy(self) -> Done:
        """Until the source has ended: its progress comes into the store, and what a person wishes goes to it."""
        generation, migration = self.instance().generation, self.state.migration_id
        while True:
            wish = self.context.store.read(lambda: MigrationRow.known("uuid", migration).wish) or MigrationWish.NONE
            try:
                progress = self.compute(self.source).watch_outgoing(self.uuid, generation, MigrationWish(wish))
            except MeshError as error:
                return self._sent(error.message, isinstance(error, HostSilent))
            if progress.ended:
                return self._sent(progress.error, progress.cut)

            def show(progress: MigrationProgress = progress) -> None:
                migrations.set_status(migration, "running", progress=msgspec.to_builtins(progress))
                InstanceRow.change({"uuid": self.uuid}, progress=progress.percent)

            self.write(show)

    def _sent(self, why: str, cut: bool) -> Done:
        """A new generation ends what the hosts may still be doing."""
        self.state.failure_reason, self.state.connection_lost = why, cut

        def commit() -> None:
            raise_generation(self.uuid)
            migrations.set_status(self.state.migration_id, "post-migrating")

        return Done(commit=commit, next="settle")

    def settle(self) -> Done | RetryAfter:
        """The source first: where the guest runs there, nobody waits for the target."""
        generation, run = self.instance().generation, self.state.run
        try:
            source, target = self._word_of(self.source, ComputeAPI.end_outgoing, generation, run), None
            if source != SourceState.RUNS:
                target = self._word_of(
                    self.target, ComputeAPI.end_incoming, generation, order_for(source, self.mode.block), run
                )
        except Stale as error:
            self.state.database_restored = True
            self.state.failure_reason = (
                "the database was restored from a backup, and only the hosts know the migration's result "
                f"({error.message})"
            )
            return Done(commit=self._let_go, next="stay")
        arrived = has_arrived(source, target)
        self.next_round()
        if arrived is None:
            return self._unsettled(source, target)
        if arrived:
            self.state.memory_lost = target == TargetState.BROKEN
            return self.switch()
        if source in (SourceState.LEFT, SourceState.LOST):
            self.state.restart = True
            lost = (
                f"{self.target} was fenced" if target == FENCED else f"{self.target} does not have the guest's memory"
            )
            self.state.failure_reason = (
                f"the guest stopped on {self.source}, and {lost}: the server reboots from its disk on the source"
            )
        else:
            self.state.restart = False
        self.state.source_needs_end = source in (None, FENCED)
        may_go_on = self.state.connection_lost and source in (None, SourceState.RUNS) and not self.state.shown_fault
        if not may_go_on or self.state.earlier_sends + 1 >= MOST_SENDS:
            return Done(next="stay")
        self.state.agent_deadline = self.context.store.clock.now() + RESTART_S
        return Done(commit=lambda: migrations.set_status(self.state.migration_id, "running"), next="await_agent")

    def await_agent(self) -> Done | RetryAfter:
        """Streams end with their agent. If that was started again, the migration goes on; a cut link ends it."""
        wish = self.context.store.read(lambda: MigrationRow.known("uuid", self.state.migration_id).wish)
        run_ids = self._run_ids()
        if wish == MigrationWish.ABORT or None in run_ids or self.context.store.clock.now() > self.state.agent_deadline:
            return Done(next="stay")
        if run_ids == self.state.run_ids:
            return RetryAfter(seconds=QUEUED_S, at_work=True)
        generation, run = self.instance().generation, self.state.run
        try:
            source = self.compute(self.source).end_outgoing(self.uuid, generation, run)
            if source != SourceState.RUNS:
                self.state.restart = source != SourceState.STOPPED
                return Done(next="stay")
            self.compute(self.target).end_incoming(self.uuid, generation, TargetOrder.DISCARD, run)
        except MeshError as error:
            self.state.failure_reason = error.message
            return Done(next="stay")
        self.state.earlier_sends += 1
        return Done(commit=lambda: raise_generation(self.uuid), next="prepare_again")

    def prepare_again(self) -> Done:
        try:
            self._prepare()
        except MeshError as error:
            self.state.failure_reason = error.message
            return Done(next="stay")
        return Done(next="stay" if None in self._run_ids() else "send")

    def _word_of(
        self, host: str, method: Callable[Concatenate[ComputeAPI, str, P], str], *args: P.args, **kwargs: P.kwargs
    ) -> str | None:
        """A host that answers is believed, also one that was fenced."""
        row = self.context.store.read(lambda: HostRow.one("host", host))
        if row is None:
            return FENCED
        try:
            agent = self.compute(host, timeout_s=SETTLE_TIMEOUT_S)
            return str(getattr(agent, method.__name__)(self.uuid, *args, **kwargs))
        except Stale:
            raise
        except MeshError as error:
            log.warning("live migration of %s: %s", self.uuid, error.message)
            return FENCED if row.forced_down and isinstance(error, HostSilent) else None

    def _let_go(self) -> None:
        """In a transaction: nothing is held for the target any more, and whatever it has stays there."""
        start_permission.take_back_ahead(self.uuid)
        claims.free(self.uuid, self.target, claims.MOVE)
        networks.drop_binding(self.uuid, self.target)
        self._as_before()

    def _unsettled(self, source: str | None, target: str | None) -> RetryAfter:
        """The server shows ERROR, and what is known."""
        if target == TargetState.HELD:
            silent, known = self.source, f"the server is paused on {self.target}, and may still run on {self.source}"
        elif source is None:
            silent, known = f"{self.source} and {self.target}", "the server is running on at most one of them"
        else:
            silent, known = self.target, f"the server is off on {self.source}, and may run on {self.target}"
        message = f"The live migration is waiting for {silent}: {known}. "
        lost = "data written since the migration will be lost" if self.mode.block else "the guest will reboot"
        message += f"Fence a host only if it has failed permanently: {lost}"
        is_new, self.state.shown_fault = self.state.shown_fault != message, message

        def commit() -> None:
            set_instance(self.uuid, vm_state=VmState.ERROR)
            record_fault(self.uuid, message, self.source)

        return RetryAfter(seconds=retry.UNKNOWN_RESULT.pause_s, at_work=True, commit=commit if is_new else None)

    def switched(self, old: InstanceRow) -> None:
        """The guest is there, whatever was said of that host since."""
        if HostRow.one("host", self.target) is None:
            raise StepAgain
        migrations.arrive(old, self.target)
        self._as_before(power_state=PowerState.RUNNING if self.state.run else PowerState.PAUSED)

    def _as_before(self, **columns: Any) -> None:
        set_instance(self.uuid, vm_state=VmState.ACTIVE if self.state.run else VmState.PAUSED, **columns)

    def release(self) -> Done:
        """The target learns what was changed of the server meanwhile; then the source gives up all it has."""
        instance = self.context.store.read(
            lambda: instance_of(InstanceRow.known("uuid", self.uuid), self.context.cluster_id)
        )
        with suppress(MeshError):  # it asks for it when it is back
            self.compute(self.target, timeout_s=SETTLE_TIMEOUT_S).update_metadata(instance)
        gevent.sleep(PASSING_ON_S)

        def commit() -> None:
            old_disk = MigrationRow.known("uuid", self.state.migration_id).old_disk
            deferred_calls.enqueue(self.target).drop_disk(
                self.uuid, instance.generation, old_disk
            )  # and learn its generation
            migrations.leave(self.uuid, self.source, self.context.scheduler, old_disk)
            if self.state.memory_lost:
                deferred_calls.enqueue(self.target).start(self.uuid, instance.generation)

        return Done(commit=commit)

    def finish(self) -> Done:
        if not self.state.memory_lost:
            return super().finish()
        self.pay_debts()
        raise Failed(
            f"the server's memory was lost in post-copy ({self.state.failure_reason}): it reboots on {self.target}"
        )

    def finished(self) -> None:
        migrations.set_status(self.state.migration_id, "completed")

    def stay(self) -> Done:
        """The way back, once the target is known not to run the guest."""
        if not self.state.database_restored:
            self.roll_back()
        raise Failed(self.state.failure_reason or f"the transfer to {self.target} did not complete")

    def give_back(self, row: InstanceRow) -> None:
        self.drop_snapshot_copy(row)
        if self.state.source_needs_end:
            deferred_calls.enqueue(self.source).end_outgoing(self.uuid, row.generation, self.state.run)
        if self.state.target:
            start_permission.take_back_ahead(self.uuid)
            migrations.leave(self.uuid, self.target, self.context.scheduler, self.state.disk)
        if self.state.shown_fault:
            self._as_before()

    def failure(self, error: Exception) -> str:
        if self.step == "stay":
            return f"the server stays on {self.source}: {getattr(error, 'message', error)}"
        return super().failure(error)

    def gave_up(self, error: Exception) -> Commit:
        return StagedOperation.gave_up(self, error)
