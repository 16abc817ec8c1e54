"""Volumes: create, show, update, delete. Their lists are in `lists.py`."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.volume import volumes
from nova0.controller.volume.service import volumes as service

_NEW = values.NAMES | {
    "size": values.SIZE | {"type": ["integer", "string", "null"]},
    "volume_type": values.TEXT,
    "availability_zone": values.TEXT,
    "metadata": v.or_null(values.METADATA),
    "snapshot_id": v.or_null(v.UUID),
    "source_volid": values.TEXT,
    "imageRef": values.TEXT,
    "image_id": values.TEXT,
    "multiattach": values.BOOLEAN,
    "consistencygroup_id": v.missing("volume groups"),
    "group_id": v.missing("volume groups"),
    "backup_id": v.or_null(v.UUID),
}
_HINTS = v.or_null(v.obj({}, extra=True))
_CREATE = {
    since: v.obj({"volume": v.obj(_NEW, extra=since == "3.0"), "OS-SCH-HNT:scheduler_hints": _HINTS}, ["volume"])
    for since in ("3.0", "3.53")
}
_CHANGES = values.NAMES | {"metadata": v.or_null(values.METADATA)}
_UPDATE = {
    "3.0": v.wrapped("volume", _CHANGES, extra=True),
    "3.53": v.obj({"volume": v.obj(_CHANGES) | {"minProperties": 1}}, ["volume"]),
}


@route("POST", "/volumes", needs="member", success=202, body=_CREATE, returns={"volume": object})
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["volume"]
    if v.truth(wanted.get("multiattach")):
        raise BadRequest("multiattach: use a volume type with the extra spec multiattach='<is> True'.")
    if wanted.get("backup_id") and not request.at_least("3.47"):
        raise BadRequest("backup_id: creating a volume from a backup requires microversion 3.47 or later.")
    row = service.create(
        request,
        size_gb=int(wanted["size"]) if wanted.get("size") else None,
        volume_type=wanted.get("volume_type"),
        zone=wanted.get("availability_zone"),
        image=wanted.get("imageRef") or wanted.get("image_id"),
        snapshot_id=wanted.get("snapshot_id"),
        source_volume_id=wanted.get("source_volid") or None,
        backup_id=wanted.get("backup_id"),
        properties=wanted.get("metadata"),
        hints=request.body.get("OS-SCH-HNT:scheduler_hints"),
        **values.names(wanted),
    )
    return {"volume": request.store.read(lambda: views.volume(request, row, whole=False))}


@route("GET", "/volumes/<volume_id>", returns={"volume": object})
def show(request: Request, volume_id: str) -> dict[str, Any]:
    return {"volume": request.store.read(lambda: views.volume(request, volumes.get(volume_id, request.context)))}


@route("PUT", "/volumes/<volume_id>", needs="member", body=_UPDATE, returns={"volume": object})
def update(request: Request, volume_id: str) -> dict[str, Any]:
    wanted = request.body["volume"]
    columns = values.names(wanted) | ({} if wanted.get("metadata") is None else {"properties": wanted["metadata"]})
    row = service.update(request, volume_id, **columns)
    return {"volume": request.store.read(lambda: views.volume(request, row, whole=False))}


@route("DELETE", "/volumes/<volume_id>", needs="member", success=202, query={"cascade": v.TEXT, "force": v.TEXT})
def delete(request: Request, volume_id: str) -> None:
    cascade = values.flag(request, "cascade")
    service.delete(
        request, volume_id, cascade=cascade, force=request.at_least("3.23") and values.flag(request, "force")
    )
