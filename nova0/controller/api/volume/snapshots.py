"""Snapshots of volumes: create, show, update, delete, and their actions. Their lists are in `lists.py`."""

from __future__ import annotations

from typing import Any, NoReturn

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest, NotFound, Unimplemented
from nova0.controller.volume import snapshots, volumes, work

_ONE, _ACTION = "/snapshots/<snapshot_id>", "/snapshots/<snapshot_id>/action"
_NEW = {"volume_id": values.TEXT, "force": values.BOOLEAN, "metadata": v.or_null(values.METADATA)}
_STATUSES = ["creating", "available", "deleting", "error", "error_deleting"]
_PROGRESS = {"type": ["string", "null"], "maxLength": 4, "pattern": "[0-9]{1,3}%"}


@route(
    "POST", "/snapshots", needs="member", success=202, body=v.wrapped("snapshot", values.NAMES | _NEW, ["volume_id"])
)
def create(request: Request) -> dict[str, Any]:
    wanted, context = request.body["snapshot"], request.context
    force = v.truth(wanted.get("force"))
    if request.at_least("3.66"):
        if wanted.get("force") is not None and not force:
            raise BadRequest(
                "force: omit this parameter. Since microversion 3.66, snapshots of in-use volumes are always allowed."
            )
        force = True
    if not wanted["volume_id"]:
        raise NotFound.of("Volume", "None")

    def closure() -> dict[str, Any]:
        volume = volumes.get(wanted["volume_id"], context)
        row = snapshots.create(volume, context, properties=wanted.get("metadata"), force=force, **values.names(wanted))
        return views.snapshot(request, row, whole=False)

    return {"snapshot": request.store.write(closure)}


@route("GET", _ONE)
def show(request: Request, snapshot_id: str) -> dict[str, Any]:
    return {
        "snapshot": views.snapshot(request, request.store.read(lambda: snapshots.get(snapshot_id, request.context)))
    }


@route("PUT", _ONE, needs="member", body=v.wrapped("snapshot", values.NAMES))
def update(request: Request, snapshot_id: str) -> dict[str, Any]:
    def closure() -> dict[str, Any]:
        row = snapshots.get(snapshot_id, request.context)
        work.change(row, **values.names(request.body["snapshot"]))
        return views.snapshot(request, row, whole=False)

    return {"snapshot": request.store.write(closure)}


@route("DELETE", _ONE, needs="member", success=202)
def delete(request: Request, snapshot_id: str) -> None:
    request.store.write(lambda: snapshots.delete(snapshots.get(snapshot_id, request.context), request.context))


@route("POST", _ACTION, action="os-force_delete", needs="admin", success=202, body=values.NOTHING)
def force_delete(request: Request, snapshot_id: str) -> None:
    context = request.context
    request.store.write(lambda: snapshots.delete(snapshots.get(snapshot_id, context), context, force=True))


@route(
    "POST",
    _ACTION,
    action="os-reset_status",
    needs="admin",
    success=202,
    body=v.obj({"status": {"enum": _STATUSES}}, ["status"]),
)
def reset_status(request: Request, snapshot_id: str) -> None:
    request.store.write(lambda: work.change(snapshots.get(snapshot_id, request.context), status=request.body["status"]))


@route(
    "POST",
    _ACTION,
    action="os-update_snapshot_status",
    needs="member",
    success=202,
    body=v.obj({"status": {"enum": _STATUSES}, "progress": _PROGRESS}, ["status"]),
)
def update_status(request: Request, snapshot_id: str) -> None:
    """For one that nova0 is not at work on."""
    status = request.body["status"]

    def closure() -> None:
        row = snapshots.get(snapshot_id, request.context)
        follows = {"creating": ("creating", "available", "error"), "deleting": ("deleting", "error_deleting")}
        if status not in follows.get(row.status, ()) or work.under_way(row.volume_id):
            raise BadRequest(f"Invalid snapshot: {row.id} is {row.status} and cannot be set to {status}.")
        work.change(row, status=status, progress=request.body.get("progress"))

    request.store.write(closure)


@route("POST", _ACTION, action="os-unmanage", needs="admin", also=(501,))
def unmanage(request: Request, snapshot_id: str) -> NoReturn:
    raise Unimplemented("nova0 does not support unmanaging snapshots yet.")
