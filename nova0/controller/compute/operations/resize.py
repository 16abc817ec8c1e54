"""Resize: the server is stopped, copied to a host with room for its new flavor, and started there.

The operation ends at VERIFY_RESIZE. Until a confirm or a revert the source keeps the old disk and its claim, and
nothing else is held.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec
from msgspec import field
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute import cpu_layout, create, custom_flavors, devices, migrations
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.compute.operations.staged import TRANSFER_TIMEOUT_S
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume.servers import blank_disks, replication
from nova0.mesh.errors import FileIncomplete
from nova0.objects.flavor import Flavor
from nova0.objects.states import TaskState, VmState

declare(
    [
        cfg.BoolOpt(
            "allow_resize_to_same_host", default=True, help="Allow a resize to stay on the server's current host."
        )
    ]
)

MOVABLE = on_a_host(VmState.ACTIVE, VmState.STOPPED)


class ResizeOptions(msgspec.Struct, frozen=True, kw_only=True):
    flavor_id: str
    disk_config: str | None = None
    confirm: bool = False
    keep_root_size: bool = False


class ResizeState(MoveState):
    ephemeral_disks: int = field(name="carries", default=0)
    ephemeral_disks_sent: int = field(name="carried", default=0)
    confirm: bool = False


class Resize(Move[ResizeState]):
    kind = "resize"
    steps = (
        "begin", "schedule", "copy_snapshots", "power_off", "export", "transfer", "carry", "define", "switch", "start",
        "finish",
    )  # fmt: skip
    actions = (ServerAction(name="resize", task=Task(name="resize", allowed=MOVABLE, state=TaskState.RESIZE_PREP)),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: ResizeOptions) -> dict[str, Any]:
        old, new = row.spec.flavor, create.flavor_for(context, body.flavor_id)
        if new.flavor_id == old.flavor_id:
            raise BadRequest("flavorRef: when resizing, instances must change flavor.")
        if row.spec.image:
            create.check_has_disk(context, new, row.spec.image)
        if new.root_gb < old.root_gb and not row.spec.root_volume:
            if not body.keep_root_size:
                raise BadRequest(
                    f"flavorRef: a disk can't shrink: the server has {old.root_gb} GiB, but {new.name} has "
                    f"{new.root_gb} GiB."
                )
            custom_flavors.check_root_size(context, old.root_gb)
            new = msgspec.structs.replace(new, root_gb=old.root_gb)
        create.check_fit(new, row.spec.origin)
        devices.check_resize(row.spec, new)
        data = cls.recorded(row, context, "resize", new)
        blanks = blank_disks.of_resize(row, new)
        replication.check_spec(row, msgspec.structs.replace(row.spec, flavor=new, blanks=blanks))
        data["spec"]["blanks"] = msgspec.to_builtins(blanks)
        data["spec"]["cpu_layout"] = msgspec.to_builtins(cpu_layout.requested(new, row.spec.image_properties))
        if body.disk_config:
            data["spec"]["disk_config"] = body.disk_config
        return data | {"avoid": [] if CONF.allow_resize_to_same_host else [row.host], "confirm": body.confirm}

    @classmethod
    def recorded(cls, row: InstanceRow, context: RequestContext, migration_type: str, flavor: Flavor) -> dict[str, Any]:
        data = super().recorded(row, context, migration_type, flavor)
        data["spec"]["old_cpu_layout"] = msgspec.to_builtins(row.spec.cpu_layout)
        return data | {"carries": len(row.spec.ephemeral_disks)}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migrations.set_status(cls.state_of(row).migration_id, "error", was=migrations.MOVING)

    def schedule(self) -> Done | RetryAfter:
        if self.context.liveness.is_down(self.source):
            raise Failed(f"{self.source} is down, and has the server's disk: see `nova0 agents`")
        return super().schedule()

    def claimed(self) -> None:
        migrations.set_target(self.state.migration_id, "pre-migrating", self.target)

    def exported(self) -> None:
        migrations.set_status(self.state.migration_id, "migrating")
        set_instance(self.uuid, task_state=TaskState.RESIZE_MIGRATING, progress=0)

    def transferred(self) -> None:
        migrations.set_status(self.state.migration_id, "post-migrating")
        set_instance(self.uuid, task_state=TaskState.RESIZE_FINISH)

    def following(self, step: str) -> str | None:
        following = super().following(step)
        return "define" if following == "carry" and not self.state.ephemeral_disks else following

    def carry(self) -> Done | RetryAfter:
        """One of its ephemeral disks each time, as the root's two steps do. Swap is made again."""
        row, source, at = self.instance(), self.source, self.state.ephemeral_disks_sent
        blank = row.spec.ephemeral_disks[at]
        copy, agent = blank.beside(self.state.disk), partial(self.compute, timeout_s=TRANSFER_TIMEOUT_S)
        try:
            disk_format = agent(source).export_disk(self.uuid, row.generation, blank.beside(row.spec.disk), copy)
            offer = None if self.target == source else agent(source).offer_disk(self.uuid, copy, self.target)
            agent(self.target).receive_disk(self.planned()[0], disk_format, offer, blank.device)
        except (HostSilent, FileIncomplete) as error:
            return self.again(error)
        self.state.ephemeral_disks_sent = at + 1
        self.next_round()
        return Done(next="carry" if at + 1 < self.state.ephemeral_disks else "define")

    def define(self) -> Done:
        state = self.read_firmware_state()
        done = super().define()
        self.write_firmware_state(state)
        return done

    def switched(self, old: InstanceRow) -> None:
        super().switched(old)
        migrations.set_status(self.state.migration_id, "finished")
        if self.target != old.host:
            deferred_calls.enqueue(self.source).drop_disk(self.uuid, old.generation, self.state.disk)

    def finished(self) -> None:
        super().finished()
        if self.state.confirm:
            self.follow_with("confirmResize")

    def did_not_start(self) -> None:
        """Back, unless the target may be running it. Either way it is never confirmed but by a person."""
        set_instance(self.uuid, rests_since=None)
        self.follow_with("revertResize")
