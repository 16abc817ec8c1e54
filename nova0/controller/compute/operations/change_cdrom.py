"""Insert, change or eject a server's CD, and set its boot order. The store has it first, and the host reads it there;
if that fails the store has what it had before, and the host owes the change back."""

from __future__ import annotations

from typing import Any, ClassVar

import msgspec
from msgspec import field
from msgspec.structs import replace

from nova0.controller.compute import create
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.conductor.kinds import Task, on_a_host
from nova0.controller.conductor.operation import Done, raise_generation, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.hosts import deferred_calls
from nova0.controller.image import boot_image
from nova0.objects.image import ImageRef
from nova0.objects.instance import Cdrom
from nova0.objects.states import TaskState, VmState

DISK_FIRST, CD_FIRST = ["hd", "cdrom"], ["cdrom", "hd"]
CHANGE = Task(
    name="change_cdrom",
    allowed=on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.STOPPED),
    state=TaskState.CHANGING_CDROM,
    service_version=2,
)


class CdromState(StagedState):
    cdrom: Cdrom | None = None
    previous: Cdrom | None = field(name="was", default=None)
    images: list[str] = field(default_factory=list)  # The ID of the inserted image, which the host may fetch.


class ChangeCdrom(StagedOperation[CdromState]):
    kind = "change_cdrom"
    steps = ("begin", "fetch_image", "record", "change", "finish")
    undo: ClassVar[dict[str, str]] = {"record": "roll_back"}

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        was, image_id = row.spec.cdrom, body.get("image_id")
        cdrom = was or Cdrom()
        if "image_id" in body:
            cdrom = cdrom.holding(None if image_id is None else _iso(image_id, context))
        if "boot_order" in body:
            cdrom = replace(cdrom, boots_first=body["boot_order"] == CD_FIRST)
        if cdrom.boots_first and row.spec.origin.kernel:
            raise BadRequest(
                f"boot_order: instance {row.uuid} uses direct kernel boot: rescue it with the ISO instead."
            )
        wanted = cdrom if was or cdrom != Cdrom() else None  # no drive is added for nothing
        if wanted and not was and row.vm_state != VmState.STOPPED:
            raise Conflict(
                f"Instance {row.uuid} is running without a CD drive: stop it and retry. The drive is added at the "
                "next start."
            )
        create.checked(replace(row.spec, cdrom=wanted))
        return msgspec.to_builtins({"cdrom": wanted, "was": was, "images": [image_id] if image_id else []})

    def fetch_image(self) -> Done:
        if self.state.images and self.state.cdrom and (image := self.state.cdrom.image):
            self.compute(self.placed()[1], on_progress=self.progress).cache_image(image)
        return Done()

    def record(self) -> Done:
        """At a new generation, so that the next start defines its guest again, with the boot order."""

        def commit() -> None:
            self._keep(self.state.cdrom)
            raise_generation(self.uuid)

        return Done(commit=commit)

    def change(self) -> Done:
        row, host = self.placed()
        self.compute(host).change_cdrom(self.uuid, row.generation)
        return Done(no_return=True)

    def give_back(self, row: InstanceRow) -> None:
        self._keep(self.state.previous)
        deferred_calls.enqueue(row.host or "").change_cdrom(self.uuid, row.generation)

    def _keep(self, cdrom: Cdrom | None) -> None:
        spec = InstanceRow.known("uuid", self.uuid).spec
        set_instance(self.uuid, spec=replace(spec, cdrom=cdrom))


def _iso(image_id: str, context: RequestContext) -> ImageRef:
    try:
        image = boot_image.ref(image_id, context)
    except BadRequest as error:
        raise BadRequest(f"image_id: {error.message}") from None
    if not image.is_iso:
        raise BadRequest(f"image_id: image {image_id} has disk_format {image.disk_format}, and a CD needs iso.")
    return image
