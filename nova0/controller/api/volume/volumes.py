"""Volumes: create, show, update, delete. Their lists are in `lists.py`."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.compute import boot_image
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.notifications import volumes as notifications
from nova0.controller.volume import volumes, work
from nova0.controller.volume.backups import backups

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


@route("POST", "/volumes", needs="member", success=202, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted, _ = request.body["volume"], request.project_id
    if v.truth(wanted.get("multiattach")):
        raise BadRequest("multiattach: use a volume type with the extra spec multiattach='<is> True'.")

    if wanted.get("backup_id"):
        if not request.at_least("3.47"):
            raise BadRequest("backup_id: creating a volume from a backup requires microversion 3.47 or later.")
        if any(wanted.get(name) for name in ("imageRef", "image_id", "snapshot_id", "source_volid")):
            raise BadRequest("Invalid input received: backup_id cannot be combined with another source.")

    def closure() -> dict[str, Any]:
        backup = backups.get(wanted["backup_id"], request.context) if wanted.get("backup_id") else None
        noted = {"src_backup_id": backup.id} if backup else {}
        row = (partial(backups.restore_new, backup) if backup else volumes.create)(
            request.context,
            size_gb=int(wanted["size"]) if wanted.get("size") else None,
            volume_type=wanted.get("volume_type"),
            zone=wanted.get("availability_zone"),
            image_id=_image_id(request, wanted.get("imageRef") or wanted.get("image_id")),
            snapshot_id=wanted.get("snapshot_id"),
            source_volume_id=wanted.get("source_volid") or None,
            properties=(wanted.get("metadata") or {}) | noted,
            hints=request.body.get("OS-SCH-HNT:scheduler_hints"),
            **values.names(wanted),
        )
        return views.volume(request, row, whole=False)

    return {"volume": request.store.write(closure)}


def _image_id(request: Request, named: str | None) -> str | None:
    """An image is named by its id, its URL or its name."""
    if not named:
        return None
    last = named.rpartition("/")[2]
    if boot_image.find(last, request.context):
        return last
    found = list(boot_image.visible(request.context).where(ImageRow.name == named).limit(2))
    if len(found) > 1:
        raise Conflict(f"imageRef: several images are named {named}: use an id.")
    return found[0].id if found else last


@route("GET", "/volumes/<volume_id>")
def show(request: Request, volume_id: str) -> dict[str, Any]:
    return {"volume": request.store.read(lambda: views.volume(request, volumes.get(volume_id, request.context)))}


@route("PUT", "/volumes/<volume_id>", needs="member", body=_UPDATE)
def update(request: Request, volume_id: str) -> dict[str, Any]:
    wanted = request.body["volume"]
    columns = values.names(wanted) | ({} if wanted.get("metadata") is None else {"properties": wanted["metadata"]})

    def closure() -> dict[str, Any]:
        row = volumes.get(volume_id, request.context)
        work.change(row, **columns)
        notifications.add("volume.update.end", row)
        return views.volume(request, row, whole=False)

    return {"volume": request.store.write(closure)}


@route("DELETE", "/volumes/<volume_id>", needs="member", success=202, query={"cascade": v.TEXT, "force": v.TEXT})
def delete(request: Request, volume_id: str) -> None:
    context, cascade = request.context, values.flag(request, "cascade")
    force = request.at_least("3.23") and values.flag(request, "force")
    if force and not context.is_admin:
        raise Forbidden("force: only an administrator can force-delete a volume.")
    request.store.write(lambda: volumes.delete(volumes.get(volume_id, context), context, cascade=cascade, force=force))
