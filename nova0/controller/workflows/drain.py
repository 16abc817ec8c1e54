"""Moves the servers, volumes and other declared resources off a disabled host, one at a time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial

import msgspec

from nova0.controller.compute import migrations, server_snapshots
from nova0.controller.compute.service import server_actions
from nova0.controller.compute.service import servers as server_service
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Result
from nova0.controller.db.compute_tables import HostRow, InstanceRow, MigrationRow
from nova0.controller.errors import ApiError, NotFound, Unimplemented
from nova0.controller.hooks import is_used
from nova0.controller.servers import instances
from nova0.controller.servers.preconditions import Outdated
from nova0.controller.specs import registry
from nova0.controller.volume import attachments
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.servers import sharing
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.workflows.relocation import Relocation, RelocationState, source_id
from nova0.objects.share import on_hosts
from nova0.objects.states import VmState

MOVE_TIMEOUT_S = 120.0  # This applies to the resources that services declare.
_REMEDIES = {  # Only the server's user can decide how to leave these states.
    VmState.RESIZED: "VERIFY_RESIZE: run `nova0 resize {id} --confirm` or `--revert`",
    VmState.RESCUED: "RESCUE: run `nova0 unrescue {id}`",
    VmState.SUSPENDED: "SUSPENDED: run `nova0 start {id}`",
    VmState.ERROR: "ERROR: run `nova0 restart --hard {id}` or, to delete the server and its disk, `nova0 rm {id}`",
    VmState.SOFT_DELETED: "SOFT_DELETED: run `openstack server restore {id}` or, to delete its disk, "
    "`openstack server delete --force {id}`",
}
Outcome = tuple[str, str] | None  # The outcome and the new location, or None while the move is in progress.


class DrainState(RelocationState, kw_only=True):
    restart: bool = False
    current: Result | None = None


class Drain(Relocation[DrainState]):
    kind = "drain"
    steps = ("move", "report")
    undo = {"move": "confirm_current"}

    def move(self) -> Done | RetryAfter:
        if self.state.current:
            outcome = self.in_slices(self._move_current(self.state.current))
            if self.state.current:  # A step that ends here has made a plan, which is recorded before it begins.
                return Done(next="move") if isinstance(outcome, Done) else outcome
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
        """Finish the current move of a cancelled drain, so that no server is left stopped or unconfirmed."""
        current, plan = self.state.current, self.state.plan
        if current and plan and self.has_begun(plan.server.id):
            return self.in_slices(self._move_current(current))
        if current and current.kind == "server" and self.started(server_actions.migrate, current.id):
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
        if plan := self.state.plan:
            while not self.advance_plan(plan):
                yield False
            self.state.current = None
            return
        try:
            while (outcome := advance(current.id)) is None:
                if self.state.plan:
                    return
                yield False
            result = msgspec.structs.replace(current, outcome=outcome[0], location=outcome[1])
        except NotFound:
            result = msgspec.structs.replace(current, outcome="deleted")
        except (ApiError, Failed) as error:
            result = msgspec.structs.replace(current, error=error.message)
        self.state.results, self.state.current = [*self.state.results, result], None

    def _advance_server(self, id: str) -> Outcome:
        if (server := self.idle_server(id)) is None:
            return None
        if server.deleted_at is not None:
            return "deleted", ""
        state = VmState(server.vm_state)
        cold, live = self.started(server_actions.migrate, id), self.started(server_actions.live_migrate, id)
        has_neighbors = partial(sharing.neighbors, id)
        if instances.is_spare(server):  # A spare has no data, and cannot be moved.
            self.start(server_service.delete, id)
        elif state == VmState.RESIZED and cold:
            self.start(server_actions.confirm_resize, id)
        elif server.host != self.state.label and state != VmState.RESIZED and not server.task_state:
            if self.started(server_actions.shelve_offload, id):
                return "offloaded", ""
            return "restarted" if cold and state == VmState.ACTIVE else "moved", server.host or ""
        elif state != VmState.SHELVED and (on_hosts(server.spec.shares) or self.context.store.read(has_neighbors)):
            self.start(server_actions.migrate, id)  # The refusal names the obstacle, and a restart would not help.
        elif cold or state == VmState.STOPPED:
            self.start(server_actions.migrate, id)
        elif state == VmState.SHELVED:
            self.start(server_actions.shelve_offload, id)
        elif not live and self.must_stop(server) and (volumes := self._volumes_of(id)):
            self._plan_restart(server, volumes)
        elif live or state in (VmState.ACTIVE, VmState.PAUSED):
            self._migrate_running(id, may_restart=state == VmState.ACTIVE)
        else:
            remedy = _REMEDIES.get(state, f"{state}: run `nova0 ps --all`")
            raise Failed(f"the server is {remedy.format(id=id)} first")
        return None

    def _migrate_running(self, id: str, *, may_restart: bool) -> None:
        try:
            self.start(server_actions.live_migrate, id)
        except (ApiError, Failed) as error:
            has_snapshots = self.context.store.read(lambda: server_snapshots.on_host(id))
            if not may_restart and isinstance(error, Unimplemented):  # A paused server cannot be migrated cold.
                raise Failed(f"{error.message} Resume it with `nova0 start {id}` first, and use --restart") from None
            if not may_restart or (has_snapshots and isinstance(error, Outdated)):  # A restart would not help.
                raise
            if not self.state.restart:
                raise Failed(
                    f"{error.message.rstrip('.')}. Use --restart to shut it down and migrate it cold"
                ) from None
            self.start(server_actions.migrate, id)

    def _advance_volume(self, id: str) -> Outcome:
        volume, is_busy = self.volume_state(id)
        if volume is None:
            return "deleted", ""
        if is_busy:
            return None
        if volume.host != self.state.label:
            return "moved", f"{volume.host}@{volume.backend}"
        if volume.is_migration_target:
            raise Failed(
                f"the volume is {volume.status}. If the database was restored, it may be the only copy of volume "
                f"{source_id(volume)}; otherwise run `openstack volume delete --force {id}`"
            )
        if volume.lun or self.context.store.read(partial(self._has_successor, volume)):
            self.write(lambda: self._hand_over((self.state.label, str(volume.backend))))
            return None
        servers = self.context.store.read(lambda: _servers_of(id))
        if names := [one.name for one in servers if one.host == self.state.label]:
            raise Failed(f"the volume stays with its server {names[0]}, which was not moved")
        if servers and self.must_stop(servers[0]):
            if server := self.idle_server(servers[0].uuid):
                self._plan_restart(server, self._volumes_of(server.uuid) or [volume])
        else:
            self.start_volume_migration(id, servers[0].host if servers else None, is_strict=False)
        return None

    def _volumes_of(self, server_id: str) -> list[VolumeRow]:
        """Return the server's volumes whose data this drain has yet to move."""
        condition = "host = ? AND id IN (SELECT volume_id FROM volume_attachment WHERE server_id = ?) ORDER BY name, id"
        rows = self.context.store.read(
            lambda: [
                one for one in VolumeRow.where(condition, self.state.label, server_id) if not self._has_successor(one)
            ]
        )
        tried = {one.id for one in self.state.results}
        return [one for one in rows if not one.lun and one.id not in tried]

    def _plan_restart(self, server: InstanceRow, volumes: list[VolumeRow]) -> None:
        """Plan to stop a server, to move its volumes and, if it is on the drained host, itself, and to start it."""
        reason = f"{server.name} must be stopped while its volumes move"
        if server.vm_state == VmState.PAUSED:
            raise Failed(f"{reason}. Resume it with `nova0 start {server.uuid}` first, and use --restart")
        plan = self.checked_plan(server, volumes, is_strict=False, moves_server=server.host == self.state.label)
        if not self.state.restart:
            raise Failed(f"{reason}. Use --restart to allow that")
        self.state.plan = plan

    def _advance_declared(self, noun: str, id: str) -> Outcome:
        [move] = (registry.resolve(one.move) for spec in registry.specs() for one in spec.drained if one.noun == noun)
        if host := self.context.store.write(partial(move, id, self.state.label, self.context.liveness.alive())):
            return "moved", host
        if self.state.waited_s > MOVE_TIMEOUT_S:
            raise Failed(f"its new host has not started the {noun}: see `nova0 doctor`")
        return None

    def _has_successor(self, volume: VolumeRow) -> bool:
        """In a transaction, return whether a reachable host can take over the volume without a copy."""
        liveness, place = self.context.liveness, (self.state.label, str(volume.backend))
        successor = takeover.successors(liveness.is_alive, liveness.is_down, leaving=place[0]).get(place)
        return bool(successor and liveness.is_alive(successor[0]))

    def _hand_over(self, place: takeover.Place) -> None:
        """In a transaction, assign the volumes of a shared pool to another host that has the pool."""
        liveness = self.context.liveness
        successor = takeover.successors(liveness.is_alive, liveness.is_down, leaving=place[0]).get(place)
        if successor is None or not liveness.is_alive(successor[0]):
            raise Failed(f"no other reachable host has the iSCSI pool {place[1]}: add it to volume_backends on one")
        takeover.hand_over({place: successor})


def _servers_of(volume_id: str) -> list[InstanceRow]:
    """In a transaction, return the servers to which a volume is attached."""
    servers = (InstanceRow.one("uuid", one.server_id) for one in attachments.of_volume(volume_id) if one.server_id)
    return [one for one in servers if one and one.deleted_at is None]
