"""Rescue: the server boots from a disk of another image, with its own disk beside it."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.compute import create, devices
from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.compute.operations.staged import new_disk_id
from nova0.controller.conductor.kinds import Payload, ServerAction, Task, on_a_host
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest
from nova0.controller.image import boot_image
from nova0.controller.servers import block_devices, driver_support
from nova0.objects.states import TaskState, VmState

RESCUE = Task(
    name="rescue",
    allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.ERROR),
    state=TaskState.RESCUING,
    data={"runs": True},
)
ANY_SERVER_GB = 4  # a rescue disk has no claim: it is at most as large as this, or as the server's own
_STABLE = {"hw_rescue_device": ("disk", "cdrom"), "hw_rescue_bus": ("virtio", "scsi", "sata", "ide", "usb")}


class RescueOptions(msgspec.Struct, frozen=True, kw_only=True):
    image_id: str | None = None
    admin_password: str | None = None
    allow_volume_backed: bool = True


class Rescue(Replacement[ReplacementState]):
    kind = "rescue"
    steps = ("check_image", "begin", "fetch_image", "power_off", "define", "switch", "start", "finish")
    actions = (ServerAction(name="rescue", task=RESCUE),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: RescueOptions) -> dict[str, Any]:
        if row.spec.root_volume and not body.allow_volume_backed:
            raise BadRequest("Cannot rescue a volume-backed instance below microversion 2.87.")
        own = row.image_id or row.spec.image_properties.get("image_id", "")
        try:
            image = boot_image.ref(body.image_id or own, context)
        except BadRequest as error:
            raise BadRequest(f"rescue_image_ref: {error.message}: specify a rescue image.") from None
        if image.properties.get(block_devices.PROPERTY) and not image.size:
            raise BadRequest(
                "rescue_image_ref: the image is backed by volume snapshots. Specify an image that contains a disk."
            )
        driver_support.check_same_mode(row, image)
        most_gb = max(row.spec.flavor.root_gb, ANY_SERVER_GB)
        if image.id != row.image_id and not image.is_iso and boot_image.disk_bytes(image.id) > most_gb << 30:
            raise BadRequest(
                f"rescue_image_ref: the image has a disk of more than {most_gb} GiB. Specify a smaller image."
            )
        for name, known in _STABLE.items():
            if image.properties.get(name, known[0]) not in known:
                raise BadRequest(f"rescue_image_ref: the image's {name} must be one of {', '.join(known)}.")
        disk, firmware = new_disk_id(), devices.rescue_firmware(image.properties, image.id == own or image.is_iso)
        return {
            "disk": disk,
            "images": cls.ids_of(image),
            "spec": {"rescue": {"image": msgspec.to_builtins(image), "disk": disk, "firmware": firmware}},
            "secret": {"password": body.admin_password or create.new_password()},
        }

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return "InstanceActionRescuePayload", "1.3", {"rescue_image_ref": next(iter(data.get("images", ())), None)}

    def did_not_start(self) -> None:
        self.follow_with("unrescue")
