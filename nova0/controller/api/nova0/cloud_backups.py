"""Shows and runs the plans that back up the whole cloud, and restores from them. Only root can change such a plan."""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.nova0.backup_plans import backup_view
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.backups import jobs, plans, service
from nova0.controller.backups.points import newest_by_repository
from nova0.controller.backups.tables import JobRow, PlanRow, PointRow
from nova0.controller.compute.service import backup_plans
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.objects.backup_files import FileRequest
from nova0.objects.backup_plan import KEEP_ALL_HOURS

_RESTORE = {
    "mode": {"enum": ["replace", "copy", "disk"]},
    "name": v.NAME,
    "device": {"type": "string", "maxLength": 16},
}
_PLACE = {"path": {"type": "string", "maxLength": 4096}, "device": _RESTORE["device"]}
_PLAN = {"id": str, "destination": str, "encrypted": bool, "paused": bool}
_JOB = {"backup_job": {"id": str, "kind": str, "status": str, "errors": [str]}}


@route("GET", "/cloud-backup-plans", needs="admin", returns={"cloud_backup_plans": [_PLAN]})
def index(request: Request) -> dict[str, Any]:
    """List the plans with their last backup and their last test."""
    return {"cloud_backup_plans": request.store.read(lambda: [_plan(one) for one in plans.listed()])}


@route("GET", "/cloud-backup-plans/<plan_id>", needs="admin", returns={"cloud_backup_plan": _PLAN})
def show(request: Request, plan_id: str) -> dict[str, Any]:
    return {"cloud_backup_plan": request.store.read(lambda: _plan(service.find(plan_id)))}


@route(
    "POST",
    "/cloud-backup-plans/<plan_id>/run",
    needs="admin",
    success=202,
    body=v.wrapped(
        "backup_job", {"kind": {"enum": ["backup", "test"]}, "within_budget": {"type": "boolean"}}, ["kind"]
    ),
    returns=_JOB,
)
def run(request: Request, plan_id: str) -> dict[str, Any]:
    """Start a backup or a test of the backups, or return the one that is in progress."""
    return {"backup_job": _job(service.run(request, plan_id, **request.body["backup_job"]))}


@route("GET", "/backup-jobs", needs="admin", returns={"backup_jobs": [_JOB["backup_job"]]})
def restores(request: Request) -> dict[str, Any]:
    """List the recent restores, newest first."""
    return {"backup_jobs": [_job(one) for one in request.store.read(service.restores)]}


@route("GET", "/backup-jobs/<job_id>", needs="admin", returns=_JOB)
def show_job(request: Request, job_id: str) -> dict[str, Any]:
    return {"backup_job": _job(request.store.read(lambda: service.job(job_id)))}


@route(
    "GET",
    "/restore-points",
    needs="reader",
    query=dict.fromkeys(("server_id", "volume_id", "share_id"), v.UUID),
    returns={"restore_points": object},
)
def points(request: Request) -> dict[str, Any]:
    """List the restore points of a server, a volume or a share in the backups of the whole cloud, newest first.

    Without an ID, list the newest of each deleted server.
    """
    ids = {kind: id for kind in ("server", "volume", "share") if (id := request.query.get(f"{kind}_id"))}
    if len(ids) > 1:
        raise BadRequest("Give only one of server_id, volume_id and share_id.")
    kind, id = next(iter(ids.items()), ("server", ""))

    def transaction() -> list[dict[str, Any]]:
        found = service.points(request, id or None) if kind == "server" else service.points_of(request, kind, id)
        return _points(request, found)

    return {"restore_points": request.store.read(transaction)}


@route("GET", "/servers/<server_id>/restore-points", needs="reader", returns={"restore_points": object})
def all_points(request: Request, server_id: str) -> dict[str, Any]:
    """List a server's restore points from every kind of plan, newest first. `source` is "cloud" or "project"."""
    own = [backup_view(one) | {"source": "project"} for one in backup_plans.backups_of(request, server_id)]
    whole = request.store.read(lambda: _points(request, service.points(request, server_id)))
    for one in whole:
        one |= {"name": one["backup"], "status": "available", "image_id": None}
    found = own + [one | {"source": "cloud"} for one in whole]
    return {"restore_points": sorted(found, key=lambda one: one["created_at"], reverse=True)}


@route(
    "GET", "/restore-points/<point_id>/files", needs="member", query=_PLACE, also=(409, 429), returns={"files": list}
)
def list_files(request: Request, point_id: str) -> dict[str, Any]:
    """List a directory in a restore point. The first request for a disk can take a minute."""
    answer, _ = service.files(request, point_id, _file_request(request, "list"))
    files = [msgspec.to_builtins(one) | {"modified_at": seconds_z(one.modified_at)} for one in answer.files]
    return {"files": files, "kind": answer.kind, "notes": answer.notes}


@route(
    "GET",
    "/restore-points/<point_id>/content",
    needs="member",
    query=_PLACE,
    also=(409, 429),
    gives="application/octet-stream",
)
def fetch_file(request: Request, point_id: str) -> Answer:
    """Download a file in a restore point, or a directory as a tar archive."""
    answer, contents = service.files(request, point_id, _file_request(request, "fetch"))
    headers = {
        "Content-Type": "application/octet-stream",
        "Cache-Control": "no-store",
        "X-Content-Type-Options": "nosniff",
    }
    return Answer(contents, headers=headers | ({"Content-Length": str(answer.size)} if answer.kind == "file" else {}))


@route(
    "POST",
    "/restore-points/<point_id>/restore",
    needs="admin",
    success=202,
    body=v.wrapped("restore", _RESTORE, ["mode"]),
    returns=_JOB,
)
def restore(request: Request, point_id: str) -> dict[str, Any]:
    """Restore the server in place, as a copy named `name`, or its disk `device` as a new volume named `name`."""
    return {"backup_job": _job(service.restore(request, point_id, **request.body["restore"]))}


@route("GET", "/unprotected-servers", needs="reader", query={"all_projects": v.BOOLEAN}, returns={"servers": object})
def unprotected(request: Request) -> dict[str, Any]:
    """List the servers that no backup plan covers."""
    rows = request.store.read(lambda: service.unprotected(request, v.truth(request.query.get("all_projects"))))
    servers = [{"id": one.uuid, "name": one.name, "project_id": one.project_id} for one in rows]
    return {"servers": servers, "has_cloud_plan": bool(request.store.read(plans.listed))}


def _file_request(request: Request, action: Literal["list", "fetch"]) -> FileRequest:
    return FileRequest(action=action, path=request.query.get("path") or "/", device=request.query.get("device") or "")


def _points(request: Request, found: list[PointRow]) -> list[dict[str, Any]]:
    places = {one.id: one for one in plans.listed() if request.context.is_admin}
    return [_point(one, places.get(one.plan_id)) for one in found]


def _plan(plan: PlanRow) -> dict[str, Any]:
    backup, test = jobs.last(plan, "backup"), jobs.last(plan, "test")
    newest = newest_by_repository(plan)
    return {
        "id": plan.id,
        "destination": plan.destination,
        "stored_in": plan.destination,
        "repository_id": plan.repository_id,
        "disks": [
            {"id": id, "last_backup_at": seconds_z(newest.get(id))}
            for id in (plan.repository_id, *plan.other_repositories)
        ],
        "monthly_download": service.monthly_download(plan),
        "omits": service.OMITTED,
        "encrypted": plan.is_encrypted,
        "warnings": service.warnings(plan),
        **msgspec.to_builtins(plan.settings),
        "keep_all_hours": KEEP_ALL_HOURS,
        "paused": plan.is_paused,
        "next_run_at": None if plan.is_paused else seconds_z(plan.settings.schedule().next(plan.counted_from)),
        "succeeded_at": seconds_z(plan.succeeded_at or None),
        "jobs": [_job(one) for one in jobs.unfinished() if one.plan_id == plan.id],
        "last_backup": backup and _job(backup),
        "last_test": test and _job(test),
    }


def _job(job: JobRow) -> dict[str, Any]:
    return {
        "id": job.uuid,
        "plan_id": job.plan_id,
        "kind": job.kind,
        "restore": msgspec.to_builtins(job.restore),
        "status": job.state,
        "stage": job.stage or None,
        "started_at": seconds_z(job.started_at),
        "finished_at": seconds_z(job.finished_at),
        **{name: getattr(job.report, name) for name in ("summary", "errors", "notes", "warnings", "backup")},
    }


def _point(point: PointRow, plan: PlanRow | None) -> dict[str, Any]:
    """A member's point has no `plan`, because the destination and the test's detail can name hosts and paths."""
    destination, detail = (plan.destination, point.test_detail) if plan else (None, None)
    disk = f", disk {point.repository_id}" if plan and plan.other_repositories else ""
    return {
        "id": point.id,
        "kind": point.kind,
        f"{point.kind}_id": point.server_id,
        f"{point.kind}_name": point.name,
        "disk": point.repository_id if destination else None,
        "protected": point.is_protected,
        "backup": point.backup,
        "destination": destination,
        "stored_in": f"{destination}{disk}" if plan else "a backup of the whole cloud",
        "volumes": [{"volume_id": id, "snapshot_id": None, "backup_id": None} for id in point.volume_ids],
        "created_at": seconds_z(point.made_at),
        "devices": point.devices,
        "test": {"result": point.test_result, "detail": detail, "time": seconds_z(point.tested_at)},
    }
