"""Snapshots of volumes: create, show, update, delete, and their actions. Their lists are in `lists.py`."""

from __future__ import annotations

from typing import Any, NoReturn

from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest, NotFound, Unimplemented
from nova0.controller.formats import validation as v
from nova0.controller.volume.service import snapshots as service

_ONE, _ACTION = "/snapshots/<snapshot_id>", "/snapshots/<snapshot_id>/action"
_NEW = {"volume_id": values.TEXT, "force": values.BOOLEAN, "metadata": v.or_null(values.METADATA)}
_STATUSES = ["creating", "available", "deleting", "error", "error_deleting"]
_PROGRESS = {"type": ["string", "null"], "maxLength": 4, "pattern": "[0-9]{1,3}%"}


@route(
    "POST",
    "/snapshots",
    needs="member",
    success=202,
    body=v.wrapped("snapshot", values.NAMES | _NEW, ["volume_id"]),
    returns={"snapshot": object},
)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["snapshot"]
    force = v.truth(wanted.get("force"))
    if request.at_least("3.66"):
        if wanted.get("force") is not None and not force:
            raise BadRequest(
                "force: omit this parameter. Since microversion 3.66, snapshots of in-use volumes are always allowed."
            )
        force = True
    if not wanted["volume_id"]:
        raise NotFound.of("Volume", "None")
    row = service.create(
        request, wanted["volume_id"], properties=wanted.get("metadata"), force=force, **values.names(wanted)
    )
    return {"snapshot": views.snapshot(request, row, whole=False)}


@route("GET", _ONE, returns={"snapshot": dict})
def show(request: Request, snapshot_id: str) -> dict[str, Any]:
    return {"snapshot": views.snapshot(request, service.get(request, snapshot_id))}


@route("PUT", _ONE, needs="member", body=v.wrapped("snapshot", values.NAMES), returns={"snapshot": object})
def update(request: Request, snapshot_id: str) -> dict[str, Any]:
    row = service.update(request, snapshot_id, **values.names(request.body["snapshot"]))
    return {"snapshot": views.snapshot(request, row, whole=False)}


@route("DELETE", _ONE, needs="member", success=202)
def delete(request: Request, snapshot_id: str) -> None:
    service.delete(request, snapshot_id)


@route("POST", _ACTION, action="os-force_delete", needs="admin", success=202, body=values.NOTHING)
def force_delete(request: Request, snapshot_id: str) -> None:
    service.force_delete(request, snapshot_id)


@route(
    "POST",
    _ACTION,
    action="os-reset_status",
    needs="admin",
    success=202,
    body=v.obj({"status": {"enum": _STATUSES}}, ["status"]),
)
def reset_status(request: Request, snapshot_id: str) -> None:
    service.reset_status(request, snapshot_id, request.body["status"])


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
    service.update_status(request, snapshot_id, request.body["status"], request.body.get("progress"))


@route("POST", _ACTION, action="os-unmanage", needs="admin", also=(501,))
def unmanage(request: Request, snapshot_id: str) -> NoReturn:
    raise Unimplemented("nova0 does not support unmanaging snapshots yet.")
