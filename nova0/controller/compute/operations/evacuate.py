"""Evacuate: a server of a fenced host is made again on another. Id, ports and addresses stay, and so does a disk on
shared storage or a volume; any other is made again of its image. The old host loses its way to the volumes, and removes
its guest when it returns. Decisions 39 and 48."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Any

import msgspec

from nova0.controller.compute import create, migrations, server_snapshots, start_permission
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.conductor.base import retry_step
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import UNDO_TIMEOUT_S, Done, Failed, HostSilent, RetryAfter
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow, MigrationRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.hosts import deferred_calls, retry
from nova0.controller.image import catalogue
from nova0.controller.volume import attachments
from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoValidHost, VolumeError
from nova0.objects.instance import Cdrom, storage_of
from nova0.objects.states import TaskState, VmState

EVACUATE = Task(
    name="evacuate",
    allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.ERROR, lock_blocks=False),
    state=TaskState.REBUILDING,
)
AUTOMATIC = replace(
    EVACUATE, allowed=on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.STOPPED, VmState.ERROR, lock_blocks=False)
)


class EvacuateOptions(msgspec.Struct, frozen=True, kw_only=True):
    host: str | None = None
    force: bool = False  # Whether the scheduler's filters are skipped for `host`.
    leave_stopped: bool = False
    admin_password: str | None = None
    on_shared_storage: bool | None = None  # If it is given, it must match where the disk is stored.
    self_fenced: bool = False  # See EvacuateState.
    is_automatic: bool = False


class EvacuateState(MoveState):
    self_fenced: bool = False  # The source powered off this guest, but runs others. Only the controller sets this.
    is_automatic: bool = False
    failed_starts: int = 0
    surviving_snapshots: list[str] = msgspec.field(default_factory=list)


class Evacuate(Move[EvacuateState]):
    kind = "evacuate"
    steps = ("begin", "schedule", "define", "power_off", "switch", "start", "finish")
    ejects = True
    actions = (ServerAction(name="evacuate", task=EVACUATE, needs="admin"),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: EvacuateOptions) -> dict[str, Any]:
        host, forced, image = body.host, body.force, row.spec.image
        if host is not None and HostRow.one("host", host) is None:
            raise NotFound(f"Compute host {host} could not be found.")
        if forced and not host:
            raise BadRequest("force: a destination host must be specified.")
        if host == row.host:
            raise BadRequest("host: the target host can't be the same one.")
        links = bool(storage_of(row.spec.disk))
        keeps = links or bool(row.spec.root_volume)
        if body.on_shared_storage not in (None, links) and not row.spec.root_volume:
            where = "on shared storage, and is kept" if links else f"not on shared storage: it is lost with {row.host}"
            raise BadRequest(f"onSharedStorage: the server's disk is {where}.")
        if keeps and row.spec.devices.tpm_version:
            raise BadRequest(
                f"The state of the server's TPM is only on {row.host}, and its disk may be unreadable without it. "
                "Repair that host, or delete the server and create another one."
            )
        if keeps and body.admin_password is not None:
            raise BadRequest("adminPass cannot be set, because the server keeps its disk and its existing password.")
        if not (body.self_fenced or _is_fenced(str(row.host))):
            raise BadRequest(
                f"Compute service of {row.host} is still in use and may be running the server. Power off that host, "
                f"then run `nova0 fence {row.host}`."
            )
        if not _is_fenced(str(row.host)) and any(
            VolumeRow.known("id", one.volume_id).lun for one in attachments.of_server(row.uuid)
        ):
            raise BadRequest(
                f"Server {row.uuid} has an iSCSI volume, to which {row.host} may still send queued writes. Power off "
                f"that host, then run `nova0 fence {row.host}`."
            )
        for part in row.spec.made_of:
            if not (links and part is image) and catalogue.ref(part.id) is None:
                raise BadRequest(f"Image {part.id} is required to rebuild the server, but is no longer available.")
        new_password = {
            "columns": {"encrypted_password": None},
            "secret": {"password": body.admin_password or create.new_password()},
        }
        data = cls.recorded(row, context, "evacuation", row.spec.flavor)
        if image and image.is_iso and not links:  # its disk is empty again
            data["spec"]["cdrom"] = msgspec.to_builtins(Cdrom.for_image(image))
        return data | {
            "host": host,
            "forced": forced,
            "avoid": [row.host],
            "runs": row.vm_state in (VmState.ACTIVE, VmState.ERROR) and not body.leave_stopped,
            "links": links,
            "self_fenced": body.self_fenced,
            "is_automatic": body.is_automatic,
            **({} if keeps else new_password),
        }

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migrations.set_status(cls.state_of(row).migration_id, "failed", was=migrations.MOVING)

    def schedule(self) -> Done | RetryAfter:
        """A disk that has outlived its host is never given up for want of a host that has it."""
        if not self.state.shares_disk:
            return super().schedule()
        self.state.avoid = [self.source, *self.without_its_disk()]
        try:
            return super().schedule()
        except NoValidHost as error:
            raise NoValidHost(
                f"{error.message}; only hosts with the shared storage of the server's disk were considered"
            ) from error

    def claimed(self) -> None:
        migrations.set_target(self.state.migration_id, "pre-migrating", self.target)
        start_permission.give_ahead(self.uuid, self.target, after=self.source)  # the old host may come back

    def power_off(self) -> Done:
        """A host that was fenced and answers all the same stops its guest first."""
        if not self.context.liveness.is_down(self.source):
            with suppress(HostSilent):
                row = self.instance()
                self.compute(self.source, timeout_s=UNDO_TIMEOUT_S).hand_over(self.uuid, row.generation, 0.0)
        return Done()

    def define(self) -> Done:
        if self.state.shares_disk:
            self.link()
            if self.state.snapshots:
                generation = self.instance().generation
                self.state.surviving_snapshots = self.compute(self.target).snapshot_names(self.uuid, generation)
            return super().define()
        self.compute(self.target, on_progress=self.progress).prepare(*self.planned())
        return Done()

    def switched(self, old: InstanceRow) -> None:
        source = self.source
        if not (self.state.self_fenced or _is_fenced(source)):
            raise Failed(f"{source} is not fenced any more, so the server stays there")
        super().switched(old)
        server_snapshots.mark_lost(self.uuid, self.state.surviving_snapshots)
        migrations.leave(self.uuid, source, self.context.scheduler, old.spec.disk)
        migrations.set_status(self.state.migration_id, "done")
        if self.state.shares_disk:
            deferred_calls.enqueue(self.target).unlink_disk(self.uuid, source, old.spec.disk)

    def start(self) -> Done | RetryAfter:
        """Remove the old host's link to the disk, and start the guest.

        An automatic evacuation waits for slow volumes, because their storage may be recovering from the same failure.
        """
        if self.state.shares_disk:
            old_disk = self.context.store.read(lambda: MigrationRow.known("uuid", self.state.migration_id).old_disk)
            with suppress(MeshError):
                self.compute(self.target).unlink_disk(self.uuid, self.source, old_disk)
        try:
            return super().start()
        except (VolumeError, HostSilent) as error:
            if not self.state.is_automatic or self.row.cancel or self.context.liveness.is_down(self.target):
                raise
            self.state.failed_starts += 1
            self.next_round()
            return retry_step(retry.AUTOMATIC_START, error, attempts=self.state.failed_starts)

    def give_back(self, row: InstanceRow) -> None:
        if self.state.self_fenced:  # its host may have come back meanwhile, and was refused the start
            self.state.restart = self.state.was_running
        start_permission.take_back_ahead(self.uuid)
        super().give_back(row)


def _is_fenced(host: str) -> bool:
    row = HostRow.one("host", host)
    return row is not None and row.forced_down
