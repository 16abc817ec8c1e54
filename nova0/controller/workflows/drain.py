"""Moves the servers, volumes and other declared resources off a disabled host, one at a time."""

from __future__ import annotations

import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.compute import migrations, server_snapshots
from nova0.controller.compute.service import server_actions
from nova0.controller.compute.service import servers as server_service
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.db.compute_tables import HostRow, InstanceRow, MigrationRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.controller.errors import ApiError, NotFound
from nova0.controller.hooks import is_used
from nova0.controller.servers import instances
from nova0.controller.servers.preconditions import Outdated
from nova0.controller.specs import registry
from nova0.controller.volume import attachments, work
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.service import volume_actions
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.share import on_hosts
from nova0.objects.states import VmState

BUSY_TIMEOUT_S = 3600.0  # The limit on waiting for a task that someone else started on a server.
MOVE_TIMEOUT_S = 120.0  # This applies to the resources that services declare.
_REMEDIES = {  # Only the server's user can decide how to leave these states.
    VmState.RESIZED: "VERIFY_RESIZE: run `nova0 resize --confirm` or `--revert`",
    VmState.RESCUED: "RESCUE: run `nova0 unrescue`",
    VmState.SUSPENDED: "SUSPENDED: run `nova0 start`",
    VmState.ERROR: "ERROR: run `nova0 restart --hard` or, to delete the server and its disk, `nova0 rm`",
    VmState.SOFT_DELETED: "SOFT_DELETED: run `openstack server restore {id}` or, to delete its disk, "
    "`openstack server delete --force {id}`",
}
Action = Callable[[Caller, str], object]
Outcome = tuple[str, str] | None  # The outcome and the new location, or None while the move is in progress.


class DrainState(Progress, kw_only=True):
    restart: bool = False
    current: Result | None = None


class Drain(Workflow[DrainState]):
    kind = "drain"
    steps = ("move", "report")
    undo = {"move": "confirm_current"}

    def move(self) -> Done | RetryAfter:
        if self.state.current:
            outcome = self.in_slices(self._move_current(self.state.current))
            if self.state.current:
                return outcome
        remaining = self.context.store.read(self._remaining)
        self.state.done, self.state.total = len(self.state.results), len(self.state.results) + len(remaining)
        if not remaining:
            return Done()
        # The choice is recorded before the move starts, so that the same move continues after a restart.
        self.state.current, self.state.stage, self.state.waited_s = remaining[0], f"moving {remaining[0].name}", 0.0
        return Done(next="move", commit=lambda: self.publish(self.row))

    def report(self) -> Done:
        if left := Counter(one.kind for one in self.state.results if one.error):
            counts = " and ".join(f"{number} {kind}{'s' * (number > 1)}" for kind, number in left.items())
            verb = "remains" if left.total() == 1 else "remain"
            raise Failed(f"{self.state.label} is not empty: {counts} {verb}. Scheduling to it is disabled")
        return Done()

    def confirm_current(self) -> Done | RetryAfter:
        """Finish a cold migration of a cancelled drain, so that its server is not left waiting for confirmation."""
        current = self.state.current
        if current and current.kind == "server" and self._started(server_actions.migrate, current.id):
            return self.in_slices(self._move_current(current))
        return Done()

    def _remaining(self) -> list[Result]:
        """Return what was not tried yet and is on the host, has an old disk there, or is moving there."""
        host, tried = self.state.label, {one.id for one in self.state.results}
        if (row := HostRow.one("host", host)) and not row.disabled:
            raise Failed(f"{host} was enabled again, so the drain has stopped")
        moving = MigrationRow.select(MigrationRow.instance_uuid).where(
            MigrationRow.status.in_(migrations.MOVING + migrations.UNCONFIRMED),
            (MigrationRow.source_compute == host) | (MigrationRow.dest_compute == host),
        )
        servers = InstanceRow.select(InstanceRow.uuid, InstanceRow.name).where(
            InstanceRow.deleted_at.is_null(), (InstanceRow.host == host) | InstanceRow.uuid.in_(moving)
        )
        found = [Result(kind="server", id=one.uuid, name=one.name) for one in servers.order_by(InstanceRow.id.desc())]
        volumes = sorted(
            VolumeRow.where("host = ? ORDER BY created_at DESC", host), key=lambda one: one.is_migration_target
        )
        found += [Result(kind="volume", id=one.id, name=one.name or one.id) for one in volumes]
        for kind in (kind for spec in registry.specs() if spec.drained and is_used(spec) for kind in spec.drained):
            found += [
                Result(kind=kind.noun, id=id, name=name) for id, name in registry.resolve(kind.names)(host).items()
            ]
        return [one for one in found if one.id not in tried]

    def _move_current(self, current: Result) -> Iterator[bool]:
        advance = {"server": self._advance_server, "volume": self._advance_volume}.get(
            current.kind, partial(self._advance_declared, current.kind)
        )
        try:
            while (outcome := advance(current.id)) is None:
                yield False
            result = msgspec.structs.replace(current, outcome=outcome[0], location=outcome[1])
        except NotFound:
            result = msgspec.structs.replace(current, outcome="deleted")
        except (ApiError, Failed) as error:
            result = msgspec.structs.replace(current, error=error.message)
        self.state.results, self.state.current = [*self.state.results, result], None

    def _advance_server(self, id: str) -> Outcome:
        server, busy = self.context.store.read(
            lambda: (InstanceRow.one("uuid", id), OperationRow.where(f"subject = ? AND state IN {UNDER_WAY}", id))
        )
        if server is None or server.deleted_at is not None:
            return "deleted", ""
        state = VmState(server.vm_state)
        cold, live = self._started(server_actions.migrate, id), self._started(server_actions.live_migrate, id)
        if (server.task_state or busy) and state != VmState.ERROR:
            if self.state.waited_s > BUSY_TIMEOUT_S and not (cold or live):
                raise Failed(f"the server is still busy with {server.task_state or busy[0].kind}")
            return None
        if instances.is_spare(server):  # A spare has no data, and cannot be moved.
            self._start(server_service.delete, id)
        elif state == VmState.RESIZED and cold:
            self._start(server_actions.confirm_resize, id)
        elif server.host != self.state.label and state != VmState.RESIZED and not server.task_state:
            if self._started(server_actions.shelve_offload, id):
                return "offloaded", ""
            return "restarted" if cold and state == VmState.ACTIVE else "moved", server.host or ""
        elif on_hosts(server.spec.shares) and state != VmState.SHELVED:
            self._start(server_actions.migrate, id)  # The refusal names the shares, and a restart would not help.
        elif cold or state == VmState.STOPPED:
            self._start(server_actions.migrate, id)
        elif state == VmState.SHELVED:
            self._start(server_actions.shelve_offload, id)
        elif live or state in (VmState.ACTIVE, VmState.PAUSED):
            self._migrate_running(id, may_restart=state == VmState.ACTIVE)
        else:
            remedy = _REMEDIES.get(state, f"{state}: run `nova0 ps --all`")
            raise Failed(f"the server is {remedy.format(id=id)} first")
        return None

    def _migrate_running(self, id: str, *, may_restart: bool) -> None:
        try:
            self._start(server_actions.live_migrate, id)
        except (ApiError, Failed) as error:
            has_snapshots = self.context.store.read(lambda: server_snapshots.on_host(id))
            if not may_restart or (has_snapshots and isinstance(error, Outdated)):  # A restart would not help.
                raise
            if not self.state.restart:
                raise Failed(
                    f"{error.message.rstrip('.')}. Use --restart to shut it down and migrate it cold"
                ) from None
            self._start(server_actions.migrate, id)

    def _advance_volume(self, id: str) -> Outcome:
        def read() -> tuple[VolumeRow | None, bool]:
            volume = VolumeRow.one("id", id)
            if volume is None:
                return None, False
            source = VolumeRow.one("id", _source_id(volume))
            copies = VolumeRow.where("migration_status = ? AND status = 'deleting'", f"target:{_source_id(volume)}")
            return volume, bool(copies or (source and source.migration_status in work.MIGRATING))

        volume, is_busy = self.context.store.read(read)
        if volume is None:
            return "deleted", ""
        if is_busy:
            return None
        if volume.host != self.state.label:
            return "moved", f"{volume.host}@{volume.backend}"
        if volume.is_migration_target:
            raise Failed(
                f"the volume is {volume.status}. If the database was restored, it may be the only copy of volume "
                f"{_source_id(volume)}; otherwise run `openstack volume delete --force {id}`"
            )
        if volume.lun:
            self.write(lambda: self._hand_over((self.state.label, str(volume.backend))))
        elif names := self.context.store.read(lambda: self._remaining_users(id)):
            raise Failed(f"the volume stays with its server {names[0]}, which was not moved")
        else:
            self._start(volume_actions.migrate, id)
        return None

    def _remaining_users(self, volume_id: str) -> list[str]:
        """In a transaction, return the names of the volume's servers that are still on the drained host."""
        servers = (InstanceRow.one("uuid", one.server_id) for one in attachments.of_volume(volume_id) if one.server_id)
        return [one.name for one in servers if one and one.host == self.state.label and one.deleted_at is None]

    def _advance_declared(self, noun: str, id: str) -> Outcome:
        [move] = (registry.resolve(one.move) for spec in registry.specs() for one in spec.drained if one.noun == noun)
        if host := self.context.store.write(partial(move, id, self.state.label, self.context.liveness.alive())):
            return "moved", host
        if self.state.waited_s > MOVE_TIMEOUT_S:
            raise Failed(f"its new host has not started the {noun}: see `nova0 doctor`")
        return None

    def _hand_over(self, place: takeover.Place) -> None:
        """In a transaction, assign the volumes of an iSCSI pool to another host that has the pool."""
        liveness = self.context.liveness
        successor = takeover.successors(liveness.is_alive, liveness.is_down, leaving=place[0]).get(place)
        if successor is None or not liveness.is_alive(successor[0]):
            raise Failed(f"no other reachable host has the iSCSI pool {place[1]}: add it to volume_backends on one")
        takeover.hand_over({place: successor})

    def _start(self, action: Action, id: str) -> None:
        """Start an action. If this drain has tried it on that resource before, raise Failed with the reason."""
        if earlier := self._started(action, id):
            raise Failed(earlier.error or f"{earlier.kind} did not complete: see the resource's status")
        context = replace(self.caller.context, request_id=self._request_id(action, id))
        action(replace(self.caller, context=context), id)

    def _started(self, action: Action, id: str) -> OperationRow | None:
        condition, request_id = "subject = ? AND request_id = ? ORDER BY id", self._request_id(action, id)
        return next(iter(self.context.store.read(lambda: OperationRow.where(condition, id, request_id))), None)

    def _request_id(self, action: Action, id: str) -> str:
        """Derive the ID by which the drain finds its own action again after a restart."""
        return f"req-{uuid.uuid5(uuid.UUID(self.row.uuid), f'{action.__name__} {id}')}"


def _source_id(volume: VolumeRow) -> str:
    """Return the ID of the volume, or of its source if it is the target of a migration."""
    return str(volume.migration_status).partition(":")[2] if volume.is_migration_target else volume.id
