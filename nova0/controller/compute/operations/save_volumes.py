"""Copies a server's volumes for a backup plan, while its guest is paused.

A volume that cannot be copied does not fail the operation. `Saving.missing` says why it is left out.
"""

from __future__ import annotations

import logging
from typing import Any

from msgspec import field

from nova0.controller.compute import backup_coverage
from nova0.controller.compute.operations.create_snapshot import CREATE, VOLUME_POLL_INTERVAL_S
from nova0.controller.compute.operations.staged import StagedOperation, StagedState, StagedStateT, new_disk_id
from nova0.controller.conductor.kinds import Task
from nova0.controller.conductor.operation import Commit, Done, RetryAfter, message_of
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume import work
from nova0.controller.volume.backups import plans, sets
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.mesh.errors import MeshError
from nova0.objects.states import TaskState

log = logging.getLogger(__name__)

SAVE = Task(name="createBackup", allowed=CREATE.allowed, state=TaskState.IMAGE_BACKUP)
MAX_WAIT_S = 45.0  # This bounds the wait for busy volumes, and the pause. A host ends the pause after a minute.
BUSY_POLL_INTERVAL_S = 0.5
_STEPS = ("begin", "select_volumes", "hold", "await_volumes", "release", "keep_volumes")


class Saving(State):
    """Has the keys that `SavesVolumes` adds to an operation's data. Assign a dictionary instead of changing it."""

    set_id: str = ""  # Without it, the operation saves no volumes.
    plan_id: str = ""  # Only a volume-backed server has it. Its copies belong to the plan, and are not managed.
    makes: str = "snapshot"
    name_suffix: str = ""
    volume_names: dict[str, str] = field(default_factory=dict)  # These volumes are to be saved.
    missing: dict[str, str] = field(default_factory=dict)  # The reasons are for members, so they name no host.
    deadline: float | None = None  # It is a time of the steady clock.
    holds_guest: bool = False
    has_disk_snapshot: bool = False  # The host may have a snapshot of the local disks, with the ID `disk`.
    lacks_instant: bool = False  # The volumes of a volume-backed server were copied while its guest could write.


class SavesVolumes(StagedOperation[StagedStateT]):
    """Inserts the steps that save the volumes after `begin`."""

    @property
    def saving(self) -> Saving:
        return Saving.of(self.data)

    @property
    def _requester(self) -> RequestContext:
        return RequestContext(request_id=self.row.request_id, user_id=self.row.user_id)

    def following(self, step: str) -> str | None:
        if not self.saving.set_id or step not in _STEPS:
            return super().following(step)
        return super().following("begin") if step == _STEPS[-1] else _STEPS[_STEPS.index(step) + 1]

    def select_volumes(self) -> Done | RetryAfter:
        """Leave out the volumes that would keep the guest paused in vain."""

        def read() -> list[tuple[VolumeRow, bool]]:
            volumes = (VolumeRow.one("id", id) for id in self.saving.volume_names)
            return [(one, bool(work.under_way(one.id))) for one in volumes if one]

        found = self.context.store.read(read)
        down = [one.id for one, _ in found if self.context.liveness.is_down(one.host or "")]
        busy = [one.id for one, is_busy in found if is_busy and one.id not in down]
        if busy and self._has_time():
            return RetryAfter(seconds=BUSY_POLL_INTERVAL_S, at_work=True)
        self._leave_out(down, "The volume's host is unreachable.")
        self._leave_out(busy, "The volume was busy with another operation.")
        self.saving.deadline = None
        self.saving.holds_guest = self.saving.has_disk_snapshot = self.state.was_running and bool(self._wanted())
        return Done()

    def hold(self) -> Done:
        """Pause the guest, take a snapshot of its local disks, and start the snapshots of its volumes."""
        if self.saving.holds_guest:
            row, host = self.placed()
            try:
                self.compute(host).create_snapshot(self.uuid, row.generation, row.spec.disk, self.state.disk, True)
            except MeshError as error:
                return Done(commit=self.lose_instant(error), next="hold")
        return Done(commit=self._take_snapshots)

    def _take_snapshots(self) -> None:
        saving = self.saving
        is_temporary = saving.makes == "backup"
        is_managed = is_temporary or not saving.plan_id
        for id in self._wanted():
            if volume := VolumeRow.one("id", id):
                name = f"{(volume.name or 'volume')[:200]}{saving.name_suffix}"
                try:
                    sets.take_snapshot(volume, self._requester, name, is_temporary, **self._columns(is_managed))
                except ApiError as error:  # The next step stores this reason.
                    self._leave_out([id], error.message)

    def await_volumes(self) -> Done | RetryAfter:
        late = [one.volume_id for one in self.context.store.read(self._snapshots) if one.status == "creating"]
        if late and self._has_time():
            return RetryAfter(seconds=VOLUME_POLL_INTERVAL_S, at_work=True)
        if late and self.saving.plan_id:
            self.saving.lacks_instant |= self.saving.holds_guest
        else:
            self._leave_out(late, f"The volume's snapshot took longer than {MAX_WAIT_S:.0f} seconds.")
        return Done()

    def release(self) -> Done:
        """Resume the guest."""
        if self.saving.holds_guest:
            try:
                if not self.compute(self.source).end_hold(self.uuid, self.instance().generation):
                    raise MeshError("the guest resumed before all of its volumes had a snapshot")
            except MeshError as error:
                return Done(commit=self.lose_instant(error))
            self.saving.holds_guest = False
        return Done()

    def keep_volumes(self) -> Done | RetryAfter:
        """Record the snapshots that have failed, and start the backups if the plan makes backups."""
        wanted, snapshots = self._wanted(), self.context.store.read(self._snapshots)
        if any(one.status == "creating" and one.volume_id in wanted for one in snapshots):
            return RetryAfter(seconds=VOLUME_POLL_INTERVAL_S, at_work=True)

        def keep() -> None:
            for one in self._snapshots() if self.saving.makes == "backup" else ():
                if one.volume_id in wanted and one.status == "available":
                    try:
                        sets.back_up(one, self._requester, **self._columns(not self.saving.plan_id))
                    except ApiError as error:
                        self._leave_out([one.volume_id], error.message)
            copied = {one.volume_id for one in self._copies() if one.status not in ("error", "deleting")}
            self._leave_out([id for id in wanted if id not in copied], plans.failure(self.row.request_id))

        self.write(keep)
        return Done(commit=self._delete_missing)

    def lose_instant(self, error: MeshError) -> Commit:
        """Go on without the disk snapshot. Volumes that would not match the image are left out."""
        log.warning("%s of %s: the disks have no common instant: %s", self.kind, self.uuid, message_of(error))
        if self.saving.plan_id:
            self.saving.lacks_instant = True
        else:
            reason = "The server's host could not save its disks at one instant."
            self._leave_out(self._wanted(), f"{reason} An administrator can search the log for {self.uuid}.")
        holds_guest = self.saving.holds_guest
        self.saving.holds_guest = self.saving.has_disk_snapshot = False

        def commit() -> None:
            self._clean_host(holds_guest=holds_guest)
            self._delete_missing()

        return commit

    def give_back(self, row: InstanceRow) -> None:
        if self.saving.has_disk_snapshot:
            self._clean_host(holds_guest=self.saving.holds_guest)
        super().give_back(row)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """Delete the set, unless the operation has passed its point of no return."""
        super().abandoned(row)
        if (set_id := Saving.of(row.data).set_id) and not row.past_return:
            context = RequestContext(request_id=row.request_id, user_id=row.user_id)
            for one in sets.of_set(set_id, row.project_id):
                sets.delete(one, context, force=True)

    def _clean_host(self, *, holds_guest: bool) -> None:
        generation = InstanceRow.known("uuid", self.uuid).generation
        if holds_guest:
            deferred_calls.enqueue(self.source).end_hold(self.uuid, generation)
        deferred_calls.enqueue(self.source).delete_snapshot(self.uuid, generation, self.state.disk)

    def _columns(self, is_managed: bool) -> dict[str, Any]:
        plan_id = None if is_managed else self.saving.plan_id
        return {"server_id": self.uuid, "set_id": self.saving.set_id, "is_managed": is_managed, "plan_id": plan_id}

    def _has_time(self) -> bool:
        moment, saving = self.context.store.clock.now(), self.saving
        if saving.deadline is None:
            saving.deadline = moment + MAX_WAIT_S
        return moment < saving.deadline

    def _wanted(self) -> list[str]:
        saving = self.saving
        return [id for id in saving.volume_names if id not in saving.missing]

    def _leave_out(self, ids: list[str], reason: str) -> None:
        self.saving.missing = dict.fromkeys(ids, reason) | self.saving.missing

    def _copies(self) -> list[sets.Copy]:
        return sets.of_set(self.saving.set_id, self.row.project_id)

    def _snapshots(self) -> list[VolumeSnapshotRow]:
        return [one for one in self._copies() if isinstance(one, VolumeSnapshotRow)]

    def _delete_missing(self) -> None:
        for one in self._copies():
            if one.volume_id in self.saving.missing:
                sets.delete(one, self._requester, force=True)


class SaveVolumes(SavesVolumes[StagedState]):
    """Saves a server that boots from a volume."""

    kind = "save_volumes"
    shown_as = SAVE.name
    steps = ("begin", "clean_up", "finish")
    survives_reboot = True

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        return {"disk": new_disk_id()}

    def clean_up(self) -> Done:
        return Done(commit=lambda: self.give_back(InstanceRow.known("uuid", self.uuid)), no_return=True)


def data_for(volumes: list[VolumeRow], set_id: str, makes: str, name_suffix: str) -> dict[str, Any]:
    """Return the data with which an operation saves these volumes."""
    names = {one.id: backup_coverage.name_of(one) for one in volumes}
    return {"set_id": set_id, "makes": makes, "name_suffix": name_suffix, "volume_names": names}
