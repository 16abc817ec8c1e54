"""Evacuate: a server of a fenced host is made again on another, from its image. Id, ports and addresses stay; what was
on its disk does not. The old host removes its guest when it returns."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from nova0.config import CONF
from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.compute import create
from nova0.controller.conductor import start_permission
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import UNDO_TIMEOUT_S, Done, Failed, HostSilent
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.hosts import migrations
from nova0.controller.image import catalogue
from nova0.controller.operations.move import Move
from nova0.controller.operations.staged import new_disk_id
from nova0.objects.states import TaskState, VmState

EVACUATE = Task(
    name="evacuate",
    allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.ERROR, lock_blocks=False),
    state=TaskState.REBUILDING,
)
_FIELDS = {"host": v.NAME, "adminPass": v.TEXT}
_BODY = {
    "2.1": v.obj(_FIELDS | {"onSharedStorage": v.BOOLEAN}, ["onSharedStorage"]),
    "2.14": v.obj(_FIELDS),
    "2.29": v.obj(_FIELDS | {"force": v.BOOLEAN}),
    "2.68": v.obj(_FIELDS),
}


def _normalised(request: Request) -> dict[str, Any]:
    """Below 2.29 a host that is named is forced; from 2.95 on the server stays stopped."""
    host = request.body.get("host")
    return {"force": bool(host) and not request.at_least("2.29"), "stopped": request.at_least("2.95")} | request.body


def _answer(request: Request, operation: OperationRow) -> dict[str, str] | None:
    shown = CONF.enable_instance_password and not request.at_least("2.14")
    return {"adminPass": operation.data["secret"]["password"]} if shown else None


class Evacuate(Move):
    kind = "evacuate"
    steps = ("begin", "schedule", "define", "power_off", "switch", "start", "finish")
    actions = (
        ServerAction(
            name="evacuate",
            task=EVACUATE,
            body=_BODY,
            normalised=_normalised,
            needs="admin",
            success=200,
            answer=_answer,
        ),
    )

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        host, forced, image = body.get("host"), v.truth(body["force"]), row.spec.image
        if host is not None and HostRow.one("host", host) is None:
            raise NotFound(f"Compute host {host} could not be found.")
        if forced and not host:
            raise BadRequest("force: name the host that is to be forced.")
        if host == row.host:
            raise BadRequest("host: the target host can't be the same one.")
        if v.truth(body.get("onSharedStorage", False)):
            raise BadRequest("onSharedStorage: nova0 has no shared storage yet: it would get a new disk.")
        if not _is_fenced(str(row.host)):
            raise BadRequest(
                f"Compute service of {row.host} is still in use: it may run the server. Switch that host off, then "
                f"`nova0 fence {row.host}`."
            )
        if image and any(catalogue.ref(part.id) is None for part in image.parts()):
            raise BadRequest(f"Image {image.id} is gone, and the server's disk would be made of it.")
        disk = new_disk_id()
        return {
            "migration": migrations.record(row, context.user_id, "evacuation", row.spec.flavor).uuid,
            "host": host,
            "forced": forced,
            "avoid": [row.host],
            "runs": row.vm_state != VmState.STOPPED and not body["stopped"],
            "disk": disk,
            "spec": {"disk": disk},
            "images": cls.ids_of(image),
            "columns": {"encrypted_password": None},
            "secret": {"password": body.get("adminPass") or create.new_password()},
        }

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        migrations.set_status(row.data.get("migration", ""), "failed", was=migrations.MOVING)

    def claimed(self) -> None:
        migrations.set_target(self.data["migration"], "pre-migrating", self.target)
        start_permission.give_ahead(self.uuid, self.target, after=self.data["source"])  # the old host may come back

    def power_off(self) -> Done:
        """A host that was fenced and answers all the same stops its guest first."""
        if not self.context.liveness.is_down(self.data["source"]):
            with suppress(HostSilent):
                row = self.instance()
                self.ask(self.data["source"], "hand_over", self.uuid, row.generation, 0.0, timeout_s=UNDO_TIMEOUT_S)
        return Done()

    def define(self) -> Done:
        self.ask(self.target, "prepare", *self.planned(), on_progress=self.progress)
        return Done()

    def switched(self, old: InstanceRow) -> None:
        source = self.data["source"]
        if not _is_fenced(source):
            raise Failed(f"{source} is not fenced any more, and keeps the server")
        super().switched(old)
        migrations.leave(self.uuid, source, self.context.scheduler, old.spec.disk)
        migrations.set_status(self.data["migration"], "done")

    def give_back(self, row: InstanceRow) -> None:
        start_permission.take_back_ahead(self.uuid)
        super().give_back(row)


def _is_fenced(host: str) -> bool:
    row = HostRow.one("host", host)
    return row is not None and row.forced_down
