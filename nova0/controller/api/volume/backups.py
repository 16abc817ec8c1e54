"""Backups of volumes: create, show, update, delete, restore, actions and records. Their lists are in `lists.py`."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.formats import validation as v
from nova0.controller.volume.backups import backups, records
from nova0.controller.volume.service import backups as service

_ONE = "/backups/<backup_id>"
_NAMES = {"name": values.TEXT, "description": values.TEXT}
_METADATA = {"metadata": v.or_null(values.METADATA)}
_NEW = _NAMES | {"volume_id": v.UUID, "snapshot_id": v.or_null(v.UUID), "container": values.TEXT}
_NEW |= {"incremental": values.BOOLEAN, "force": values.BOOLEAN}
_CREATE = {
    since: v.wrapped("backup", _NEW | more, ["volume_id"])
    for since, more in (("3.0", {}), ("3.43", _METADATA), ("3.51", _METADATA | {"availability_zone": values.TEXT}))
}
_UPDATE = {"3.9": v.wrapped("backup", _NAMES), "3.43": v.wrapped("backup", _NAMES | _METADATA)}
_RESTORE = v.obj({"restore": v.or_null(v.obj({"name": values.TEXT, "volume_id": v.or_null(v.UUID)}))}, ["restore"])
_RECORD = {"backup_service": v.TEXT, "backup_url": v.secret({"type": "string", "maxLength": 4096})}
_EXPORT_RECORD_RESPONSE = {"backup-record": {"backup_service": object, "backup_url": object}}


@route("POST", "/backups", needs="member", success=202, body=_CREATE, returns={"backup": object})
def create(request: Request) -> dict[str, Any]:
    """`container` and `availability_zone` are noted: the bytes go where the operator says."""
    wanted = request.body["backup"]
    row = service.create(
        request,
        wanted["volume_id"],
        snapshot_id=wanted.get("snapshot_id"),
        incremental=v.truth(wanted.get("incremental")),
        force=v.truth(wanted.get("force")),
        container=wanted.get("container"),
        zone=wanted.get("availability_zone"),
        properties=wanted.get("metadata"),
        **values.names(wanted),
    )
    return {"backup": views.brief(request, row)}


@route("GET", _ONE, returns={"backup": object})
def show(request: Request, backup_id: str) -> dict[str, Any]:
    return {"backup": request.store.read(lambda: views.backups(request, [backups.get(backup_id, request.context)]))[0]}


@route("PUT", _ONE, needs="member", since="3.9", body=_UPDATE, returns={"backup": object})
def update(request: Request, backup_id: str) -> dict[str, Any]:
    wanted = request.body["backup"]
    columns = values.names(wanted) | ({} if wanted.get("metadata") is None else {"properties": wanted["metadata"]})
    return {"backup": views.brief(request, service.update(request, backup_id, **columns))}


@route("DELETE", _ONE, needs="member", success=202)
def delete(request: Request, backup_id: str) -> None:
    service.delete(request, backup_id)


@route("POST", f"{_ONE}/restore", needs="member", success=202, body=_RESTORE, returns={"restore": object})
def restore(request: Request, backup_id: str) -> dict[str, Any]:
    volume = service.restore(request, backup_id, **request.body["restore"] or {})
    return {"restore": {"backup_id": backup_id, "volume_id": volume.id, "volume_name": volume.name or ""}}


@route("POST", f"{_ONE}/action", action="os-force_delete", needs="admin", success=202, body=values.NOTHING)
def force_delete(request: Request, backup_id: str) -> None:
    service.force_delete(request, backup_id)


@route(
    "POST",
    f"{_ONE}/action",
    action="os-reset_status",
    needs="admin",
    success=202,
    body=v.obj({"status": {"enum": ["available", "error"]}}, ["status"]),
)
def reset_status(request: Request, backup_id: str) -> None:
    """Only the record changes: work under way goes on."""
    service.reset_status(request, backup_id, request.body["status"])


@route("GET", f"{_ONE}/export_record", needs="admin", returns=_EXPORT_RECORD_RESPONSE)
def export_record(request: Request, backup_id: str) -> dict[str, Any]:
    text = request.store.read(lambda: records.export(backups.get(backup_id, request.context)))
    return {"backup-record": {"backup_service": records.SERVICE, "backup_url": text}}


@route(
    "POST",
    "/backups/import_record",
    needs="admin",
    success=201,
    body=v.wrapped("backup-record", _RECORD, [*_RECORD]),
    returns={"backup": {"id": object, "name": object, "links": object}},
)
def import_record(request: Request) -> dict[str, Any]:
    return {"backup": views.brief(request, service.import_record(request, **request.body["backup-record"]))}
