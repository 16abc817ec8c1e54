"""Moves a server together with its volumes. The workflows `drain` and `migrate-server` share this code."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

import gevent
import msgspec

from nova0.controller.compute import server_snapshots
from nova0.controller.compute.operations.live_migrate import LiveMigrateOptions
from nova0.controller.compute.service import server_actions
from nova0.controller.conductor.base import Failed
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import space_checks
from nova0.controller.scheduler.request import Request
from nova0.controller.servers import driver_support
from nova0.controller.servers.server_actions import begin as begin_server_action
from nova0.controller.volume import work
from nova0.controller.volume.migration import targets
from nova0.controller.volume.orders import on_the_wire
from nova0.controller.volume.service import volume_actions
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.errors import NoSpace, NoValidHost
from nova0.objects.space import Transfer
from nova0.objects.states import VmState

BUSY_TIMEOUT_S = 3600.0  # The limit on waiting for a task that someone else started on a server.
Action = Callable[..., object]
T = TypeVar("T")
Sizes = dict[str, list[Transfer]]  # The key is the ID of a server or a volume.


class Plan(msgspec.Struct, kw_only=True):
    """A checked move. It must be stored before it begins, because only the plan says that the server was running."""

    server: Result  # The outcome stays empty until the server has moved or failed to move.
    volumes: list[Result]
    source: str | None  # If it is None, only the volumes move.
    host: str | None = None  # If it is None, the scheduler chooses.
    is_live: bool = False
    stops: bool = False  # Whether the server is stopped first and started last.
    is_strict: bool = True  # Whether the volumes may go only to the server's host.


class RelocationState(Progress, kw_only=True):
    plan: Plan | None = None


StateT = TypeVar("StateT", bound=RelocationState)


class _Rehearsed(Exception):
    """Rolls back the transaction of a rehearsal."""


class Relocation(Workflow[StateT]):
    """Each part of a move is an ordinary operation, which the workflow finds again by its request ID."""

    def checked_plan(
        self,
        server: InstanceRow,
        volumes: list[VolumeRow],
        *,
        host: str | None = None,
        is_live: bool = False,
        is_strict: bool = True,
        moves_server: bool = True,
    ) -> Plan:
        """Check every step of a move without changing anything. Raise ApiError or Failed with the first obstacle."""
        plan = Plan(
            server=Result(kind="server", id=server.uuid, name=server.name, outcome=""),
            volumes=[Result(kind="volume", id=one.id, name=one.name or one.id, outcome="") for one in volumes],
            source=server.host if moves_server else None,
            host=host,
            is_live=is_live,
            is_strict=is_strict,
        )
        if moves_server:
            action: tuple[str, Any] = ("migrate", {"host": host})
            if is_live:
                action = ("os-migrateLive", LiveMigrateOptions(host=host, force=False, block_migration="auto"))
            self._rehearse(lambda: begin_server_action(action[0], server.uuid, self.caller.context, action[1]))
        if any(one.host != host for one in volumes) and self.must_stop(server):
            if is_live:
                raise Failed("the server must be stopped while its volumes move: use a cold migration (--cold)")
            plan.stops = True
        sizes = self._measure(plan, server, volumes)
        if moves_server:
            plan.host = self._destination(server, plan, sizes)
        elif obstacle := self._obstacle(plan, sizes, str(server.host), may_split=True):
            raise Failed(obstacle)
        return plan

    def must_stop(self, server: InstanceRow) -> bool:
        """Return whether the server runs, and its driver cannot move a volume that is in use."""
        return server.vm_state in targets.RUNS and not self.context.store.read(
            lambda: driver_support.mirrors_volumes(server)
        )

    def _measure(self, plan: Plan, server: InstanceRow, volumes: list[VolumeRow]) -> Sizes:
        """Return what the move sends. Raise Failed if a source host has no space for its temporary copies."""
        sizes, is_mirrored = Sizes(), server.vm_state in targets.RUNS and not plan.stops
        try:
            if plan.source:
                with space_checks.asking(self.context.bus, plan.source) as agent:
                    sizes[server.uuid] = agent.measure_disks(server.uuid, plan.is_live)
            for one in volumes:
                if one.host and one.host != plan.host:
                    with space_checks.asking(self.context.bus, one.host) as agent:
                        sizes[one.id] = [agent.measure_volume(on_the_wire(one), is_mirrored)]
        except NoSpace as error:
            raise Failed(error.message) from None
        return sizes

    def _destination(self, server: InstanceRow, plan: Plan, sizes: Sizes) -> str | None:
        """Return a host that accepts the server and its volumes, or None if the scheduler is free to choose."""
        avoided, obstacle = [str(server.host)], ""
        request, snapshots = self.context.store.read(
            lambda: (Request.of(server), server_snapshots.on_host(server.uuid))
        )
        request = msgspec.structs.replace(
            request, forced_host=None, wanted_host=plan.host, has_snapshots=bool(snapshots)
        )
        while True:
            try:
                selected = self.context.scheduler.select(msgspec.structs.replace(request, tried=tuple(avoided)))
                if not (hosts := [one for one in selected if one not in avoided and plan.host in (None, one)]):
                    raise NoValidHost("No valid host was found. The scheduler driver returned no eligible destination")
            except NoValidHost as error:
                if self.context.scheduler.still_gathering():  # The controller has just started.
                    gevent.sleep(0.5)
                    return self._destination(server, plan, sizes)
                for one in () if plan.is_strict else avoided[1:]:
                    if not (obstacle := self._obstacle(plan, sizes, one, may_split=True)):
                        return one
                raise Failed(obstacle or error.message) from None
            obstacles = {one: self._obstacle(plan, sizes, one) for one in hosts}
            if fitting := [one for one in hosts if not obstacles[one]]:
                return fitting[0] if obstacle or fitting != hosts else plan.host
            avoided, obstacle = avoided + hosts, obstacle or obstacles[hosts[0]]

    def _obstacle(self, plan: Plan, sizes: Sizes, host: str, *, may_split: bool = False) -> str:
        """Return why the server and its volumes cannot all move to the host, or "" if they can.

        With `may_split`, a volume goes to any other pool if the host has no suitable one."""
        arrivals = {host: list(sizes.get(plan.server.id, ()))}

        def begin(row: VolumeRow, to: str | None) -> VolumeRow:
            try:
                return targets.begin(row, self.caller.context, self.context.liveness.is_alive, to=to)
            except ApiError as error:
                if to and may_split:
                    return begin(row, None)
                name, place = row.name or row.id, to or "another pool"
                raise Failed(f"its volume {name} cannot move to {place}: {error.message}") from None

        def begin_all() -> list[tuple[str, VolumeRow]]:
            if plan.stops:
                InstanceRow.change({"uuid": plan.server.id}, vm_state=VmState.STOPPED)
            rows = (VolumeRow.one("id", one.id) for one in plan.volumes)
            return [(row.id, begin(row, host)) for row in rows if row and row.host != host]

        try:
            for id, target in self._rehearse(begin_all):
                for one in sizes.get(id, ()):
                    transfer = msgspec.structs.replace(one, backend=str(target.backend))
                    arrivals.setdefault(str(target.host), []).append(transfer)
            for name, transfers in arrivals.items():
                with space_checks.asking(self.context.bus, name) as agent:
                    agent.check_move_space(transfers)
        except (Failed, NoSpace) as error:
            return error.message
        return ""

    def _rehearse(self, begin: Callable[[], T]) -> T:
        """Run the transaction that begins an operation, so that all its checks apply, and roll it back."""
        results: list[T] = []

        def transaction() -> None:
            results.append(begin())
            raise _Rehearsed

        with suppress(_Rehearsed):
            self.context.store.write(transaction)
        return results[-1]

    def advance_plan(self, plan: Plan) -> bool:
        """Take the next step. When the move has ended, add its results, remove the plan, and return True."""
        if is_finished := self._advance(plan):
            self.state.results = [*self.state.results, plan.server, *plan.volumes]
        self.state.plan = None if is_finished else plan  # The assignment stores the changes of the plan.
        return is_finished

    def _advance(self, plan: Plan) -> bool:
        result = next((one for one in (plan.server, *plan.volumes) if not one.outcome), None)
        try:
            server = self.idle_server(plan.server.id)
            if server is None:
                return False
            if server.deleted_at is not None:
                plan.server.outcome, plan.volumes = "deleted", [one for one in plan.volumes if one.outcome]
            elif result:
                advance = self._move_server if result is plan.server else self._move_volume
                advance(plan, server, result)
                return False
            elif plan.stops and server.vm_state == VmState.STOPPED and self.started(server_actions.stop, server.uuid):
                self.state.stage = f"starting {server.name}"
                self.start(server_actions.start, server.uuid)
                return False
            elif plan.stops and server.vm_state == VmState.ERROR:
                raise Failed("it is in ERROR: see `nova0 show SERVER`")
        except (ApiError, Failed) as error:
            if result:
                result.outcome, result.error = "failed", error.message
                return False
            problem = f"the server was not started again: {error.message}"
            plan.server.outcome, plan.server.error = "failed", "; ".join(filter(None, (plan.server.error, problem)))
        return True

    def has_begun(self, server_id: str) -> bool:
        """Return whether this workflow has begun to stop or move the server."""
        actions = (server_actions.stop, server_actions.migrate, server_actions.live_migrate)
        return any(self.started(action, server_id) for action in actions)

    def idle_server(self, id: str) -> InstanceRow | None:
        """Return a server, which may be deleted, or None while it has a task. Raise Failed after a long wait."""
        server, busy = self.context.store.read(
            lambda: (InstanceRow.one("uuid", id), OperationRow.where(f"subject = ? AND state IN {UNDER_WAY}", id))
        )
        if server is None:
            return InstanceRow(uuid=id, deleted_at=0.0)
        if server.deleted_at is not None or server.vm_state == VmState.ERROR or not (server.task_state or busy):
            return server
        if self.state.waited_s > BUSY_TIMEOUT_S and not self.has_begun(id):
            raise Failed(f"the server is still busy with {server.task_state or busy[0].kind}")
        return None

    def _move_server(self, plan: Plan, server: InstanceRow, result: Result) -> None:
        id, was_active = server.uuid, server.vm_state == VmState.ACTIVE
        if server.vm_state == VmState.RESIZED and self.started(server_actions.migrate, id):
            self.start(server_actions.confirm_resize, id)
        elif plan.stops and was_active and not self.started(server_actions.start, id):
            self.state.stage = f"stopping {server.name}"
            self.start(server_actions.stop, id)
        elif server.host == plan.source:
            self.state.stage = f"moving {server.name}"
            self.start(server_actions.live_migrate if plan.is_live else server_actions.migrate, id, host=plan.host)
        else:
            result.outcome = "restarted" if plan.stops or (was_active and not plan.is_live) else "moved"
            result.location = server.host or ""

    def _move_volume(self, plan: Plan, server: InstanceRow, result: Result) -> None:
        if plan.server.error:
            raise Failed(f"the volume stays with its server {server.name}, which was not moved")
        volume, is_busy = self.volume_state(result.id)
        self.state.stage = f"moving {result.name}"
        migration = self.started(volume_actions.migrate, result.id)
        if volume is None:
            result.outcome = "deleted"
        elif is_busy:
            return
        elif volume.host == server.host or (migration and volume.migration_status == "success"):
            result.outcome, result.location = "moved", f"{volume.host}@{volume.backend}"
        else:
            self.start_volume_migration(result.id, server.host, is_strict=plan.is_strict)

    def start_volume_migration(self, id: str, host: str | None, *, is_strict: bool) -> None:
        """Start to migrate a volume to a host. Unless `is_strict`, any other pool will do if that host has none."""
        try:
            self.start(volume_actions.migrate, id, to=host)
        except ApiError:
            if is_strict or host is None:
                raise
            self.start(volume_actions.migrate, id)

    def volume_state(self, id: str) -> tuple[VolumeRow | None, bool]:
        """Return a volume, and whether its migration or the removal of its other copy is in progress."""

        def read() -> tuple[VolumeRow | None, bool]:
            volume = VolumeRow.one("id", id)
            if volume is None:
                return None, False
            source = VolumeRow.one("id", source_id(volume))
            copies = VolumeRow.where("migration_status = ? AND status = 'deleting'", f"target:{source_id(volume)}")
            return volume, bool(copies or (source and source.migration_status in work.MIGRATING))

        return self.context.store.read(read)

    def start(self, action: Action, id: str, **options: Any) -> None:
        """Start an action. If this workflow has tried it on that resource before, raise Failed with the reason."""
        if earlier := self.started(action, id):
            raise Failed(earlier.error or f"{earlier.kind} did not complete: see the resource's status")
        context = replace(self.caller.context, request_id=self._request_id(action, id))
        action(replace(self.caller, context=context), id, **options)

    def started(self, action: Action, id: str) -> OperationRow | None:
        condition, request_id = "subject = ? AND request_id = ? ORDER BY id", self._request_id(action, id)
        return next(iter(self.context.store.read(lambda: OperationRow.where(condition, id, request_id))), None)

    def _request_id(self, action: Action, id: str) -> str:
        """Derive the ID by which the workflow finds its own action again after a restart."""
        return f"req-{uuid.uuid5(uuid.UUID(self.row.uuid), f'{action.__name__} {id}')}"


def source_id(volume: VolumeRow) -> str:
    """Return the ID of the volume, or of its source if it is the target of a migration."""
    return str(volume.migration_status).partition(":")[2] if volume.is_migration_target else volume.id
