"""A server's CD drive: what is in it, and whether it boots before the disk."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.server_actions import wait_for
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.operations.change_cdrom import CD_FIRST, DISK_FIRST
from nova0.controller.compute.service import servers as service
from nova0.controller.conductor.kinds import Awaited
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.formats import validation as v
from nova0.controller.servers import instances
from nova0.objects.instance import Cdrom

PATH = "/servers/<server_id>/cdrom"
_FIELDS = {
    "image_id": v.or_null(v.UUID),
    "boot_order": {"type": "array", "items": {"enum": DISK_FIRST}, "minItems": 2, "maxItems": 2, "uniqueItems": True},
}


@route("GET", PATH, needs="reader", returns={"cdrom": {"image_id": object, "boot_order": object}})
def show(request: Request, server_id: str) -> dict[str, Any]:
    """A server without a drive shows an empty one."""
    cdrom = request.store.read(lambda: instances.get(server_id, request.context).shown_spec.cdrom) or Cdrom()
    order = CD_FIRST if cdrom.boots_first else DISK_FIRST
    return {"cdrom": {"image_id": cdrom.image.id if cdrom.image else None, "boot_order": order}}


@route("PUT", PATH, needs="member", success=202, body=v.wrapped("cdrom", _FIELDS, []), also=(409,))
def change(request: Request, server_id: str) -> None:
    """Insert, change or eject (null) at once; the boot order counts from the next start or hard reboot. Answered when
    it is done, unless its host is still fetching the image after 45 s."""
    wanted = request.body["cdrom"]
    if not wanted:
        raise BadRequest("cdrom: give image_id, boot_order or both.")
    begun = service.change_cdrom(request, server_id, **wanted)
    try:
        wait_for(request, begun, Awaited(status=409))
    except ApiError:
        if request.context.is_admin:
            raise
        raise Conflict(  # the reason names its host
            f"The host could not change the CD drive of instance {server_id}. Try again, or give an administrator the "
            f"request id {request.context.request_id}."
        ) from None
