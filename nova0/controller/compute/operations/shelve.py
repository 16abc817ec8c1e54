"""Shelve: the server is stopped and its disk becomes an image, so that its host can be given up. A volume needs
no image."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute import server_snapshots
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.conductor.kinds import Kind, Payload, ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import Conflict
from nova0.controller.image import catalogue
from nova0.controller.servers import server_actions
from nova0.objects.states import TaskState, VmState

declare(
    [
        cfg.IntOpt(
            "shelved_offload_time",
            default=0,
            min=-1,
            help="Seconds until a shelved server is offloaded from its host. 0: immediately; -1: only on request.",
        )
    ]
)

SHELVE = Task(
    name="shelve",
    allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED, VmState.SUSPENDED),
    state=TaskState.SHELVING,
)


class Shelve(Snapshot):
    kind = shown_as = "shelve"
    steps = ("begin", "power_off", "export", "upload", "finish")
    uploading = TaskState.SHELVING_IMAGE_UPLOADING
    actions = (ServerAction(name="shelve", task=SHELVE),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        if names := ", ".join(one.name for one in server_snapshots.on_host(row.uuid)):
            raise Conflict(f"Shelving would lose the server's snapshots ({names}). Stop the server instead.")
        """The image is its project's, and protected: it may soon be the only copy."""
        for part in filter(None, (row.kernel_id, row.ramdisk_id)):
            if not catalogue.ref(part):
                raise Conflict(
                    f"Instance {row.uuid} boots with image {part}, which is no longer available, so it could not be "
                    "unshelved on another host."
                )
        if row.spec.root_volume:
            return {"skipped": ["export", "upload"]}
        named = {"name": f"{row.name[:247]}-shelved"}
        return cls.queued(row, server_actions.system_context(row), named, {}, protected=True)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if not row.past_return:
            catalogue.delete(cls.state_of(row).image_id)
            ShelvedFirmwareRow.drop(row.subject)

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return Kind.payload(row, data)

    def power_off(self) -> Done:
        done, state = super().power_off(), self.read_firmware_state()

        def keep_state() -> None:
            ShelvedFirmwareRow.drop(self.uuid)
            ShelvedFirmwareRow.create(instance_uuid=self.uuid, state=state)

        if state is not None:
            self.write(keep_state)
        return done

    def uploaded(self) -> None:
        set_instance(self.uuid, shelved_image_id=self.state.image_id)

    def finished(self) -> None:
        spec = InstanceRow.known("uuid", self.uuid).spec
        if spec.root_volume:
            set_instance(self.uuid, spec=replace(spec, shelved=True))
        self.rest(VmState.SHELVED)
        if CONF.shelved_offload_time == 0:
            self.follow_with("shelveOffload")
