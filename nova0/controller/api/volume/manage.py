"""Serves the routes that manage and unmanage existing volumes."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.formats import validation as v
from nova0.controller.volume.service import luns

_FIELDS = {
    "host": v.NAME,
    "ref": v.obj({"source-name": v.NAME}, ["source-name"]),
    "name": values.NAMES["name"],
    "description": values.NAMES["description"],
    "volume_type": values.TEXT,
    "availability_zone": values.TEXT,
    "metadata": v.or_null(values.METADATA),
    "bootable": values.BOOLEAN,
    "cluster": v.missing("volume service clusters"),
    "nova0:project_id": values.TEXT,
}
_MANAGE: dict[str, Any] = {
    "needs": "admin",
    "success": 202,
    "body": v.obj({"volume": v.obj(_FIELDS, ["host", "ref"])}, ["volume"]),
    "returns": {"volume": object},
    "also": (501,),
}


@route("POST", "/os-volume-manage", **_MANAGE)
@route("POST", "/manageable_volumes", since="3.8", **_MANAGE)
def manage(request: Request) -> dict[str, Any]:
    """Manage the iSCSI LUN that `source-name` gives as TARGET/NUMBER. `nova0:project_id` selects its project."""
    wanted = request.body["volume"]
    row = luns.manage(
        request,
        wanted["host"],
        wanted["ref"]["source-name"],
        project_id=wanted.get("nova0:project_id"),
        volume_type=wanted.get("volume_type"),
        zone=wanted.get("availability_zone"),
        properties=wanted.get("metadata"),
        bootable=v.truth(wanted.get("bootable")),
        **values.names(wanted),
    )
    return {"volume": request.store.read(lambda: views.volume(request, row, whole=False))}


@route("POST", "/volumes/<volume_id>/action", action="os-unmanage", needs="admin", success=202, also=(501,))
def unmanage(request: Request, volume_id: str) -> None:
    luns.unmanage(request, volume_id)
