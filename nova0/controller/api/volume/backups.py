"""Backups of volumes: create, show, update, delete, restore, actions and records. Their lists are in `lists.py`."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import zones
from nova0.controller.notifications import volumes as notifications
from nova0.controller.volume import snapshots, volumes, work
from nova0.controller.volume.backups import backups, records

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
_RECORD = {"backup_service": v.TEXT, "backup_url": {"type": "string", "maxLength": 4096}}


@route("POST", "/backups", needs="member", success=202, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    """`container` and `availability_zone` are noted: the bytes go where the operator says."""
    wanted, context = request.body["backup"], request.context

    def closure() -> dict[str, Any]:
        volume, zone = volumes.get(wanted["volume_id"], context), wanted.get("availability_zone")
        if zone and not zones.exists(zone):
            raise BadRequest(f"Availability zone '{zone}' is invalid.")
        row = backups.create(
            volume,
            context,
            snapshot=snapshots.get(wanted["snapshot_id"], context) if wanted.get("snapshot_id") else None,
            incremental=v.truth(wanted.get("incremental")),
            force=v.truth(wanted.get("force")),
            container=wanted.get("container"),
            zone=zone or volume.zone,
            properties=wanted.get("metadata") or {},
            **values.names(wanted),
        )
        return views.brief(request, row)

    return {"backup": request.store.write(closure)}


@route("GET", _ONE)
def show(request: Request, backup_id: str) -> dict[str, Any]:
    return {"backup": request.store.read(lambda: views.backups(request, [backups.get(backup_id, request.context)]))[0]}


@route("PUT", _ONE, needs="member", since="3.9", body=_UPDATE)
def update(request: Request, backup_id: str) -> dict[str, Any]:
    wanted = request.body["backup"]
    columns = values.names(wanted) | ({} if wanted.get("metadata") is None else {"properties": wanted["metadata"]})

    def closure() -> dict[str, Any]:
        row = backups.get(backup_id, request.context)
        work.change(row, **columns)
        return views.brief(request, row)

    return {"backup": request.store.write(closure)}


@route("DELETE", _ONE, needs="member", success=202)
def delete(request: Request, backup_id: str) -> None:
    request.store.write(lambda: backups.delete(backups.get(backup_id, request.context)))


@route("POST", f"{_ONE}/restore", needs="member", success=202, body=_RESTORE)
def restore(request: Request, backup_id: str) -> dict[str, Any]:
    wanted, context, _ = request.body["restore"] or {}, request.context, request.project_id

    def closure() -> dict[str, Any]:
        row = backups.get(backup_id, context)
        if wanted.get("volume_id"):
            volume = volumes.get(wanted["volume_id"], context)
            backups.restore_over(row, volume, context)
        else:
            name = wanted.get("name") or row.volume["name"] or f"restore_backup_{row.id}"
            volume = backups.restore_new(row, context, name=name, description=row.volume["description"])
        return {"backup_id": row.id, "volume_id": volume.id, "volume_name": volume.name or ""}

    return {"restore": request.store.write(closure)}


@route("POST", f"{_ONE}/action", action="os-force_delete", needs="admin", success=202, body=values.NOTHING)
def force_delete(request: Request, backup_id: str) -> None:
    request.store.write(lambda: backups.delete(backups.get(backup_id, request.context), force=True))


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

    def closure() -> None:
        row = backups.get(backup_id, request.context)
        if request.body["status"] == "available" and (not row.manifest or work.of_backup(row.id, "backup.create")):
            raise BadRequest(f"Invalid backup: {row.id} is incomplete and cannot be reset to available.")
        work.change(row, status=request.body["status"])
        notifications.add("backups.reset_status.end", row)

    request.store.write(closure)


@route("GET", f"{_ONE}/export_record", needs="admin")
def export_record(request: Request, backup_id: str) -> dict[str, Any]:
    text = request.store.read(lambda: records.export(backups.get(backup_id, request.context)))
    return {"backup-record": {"backup_service": records.SERVICE, "backup_url": text}}


@route(
    "POST", "/backups/import_record", needs="admin", success=201, body=v.wrapped("backup-record", _RECORD, [*_RECORD])
)
def import_record(request: Request) -> dict[str, Any]:
    given, _ = request.body["backup-record"], request.project_id
    if given["backup_service"] != records.SERVICE:
        raise BadRequest(f"Invalid backup record: nova0 can import only records from {records.SERVICE}.")
    found = records.read(request.services.state_dir, given["backup_url"])
    return {"backup": views.brief(request, request.store.write(lambda: records.take_up(*found, request.context)))}
