"""Shows and runs the plans that back up the whole cloud, and restores from them. Only root can change such a plan."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.backups import jobs, plans, service
from nova0.controller.backups.tables import JobRow, PlanRow, PointRow
from nova0.controller.formats import validation as v
from nova0.objects.backup_plan import KEEP_ALL_HOURS

_RESTORE = {
    "mode": {"enum": ["replace", "copy", "disk"]},
    "name": v.NAME,
    "device": {"type": "string", "maxLength": 16},
}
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
    body=v.wrapped("backup_job", {"kind": {"enum": ["backup", "test"]}}, ["kind"]),
    returns=_JOB,
)
def run(request: Request, plan_id: str) -> dict[str, Any]:
    """Start a backup or a test of the backups, or return the one that is in progress."""
    return {"backup_job": _job(service.run(request, plan_id, request.body["backup_job"]["kind"]))}


@route("GET", "/backup-jobs", needs="admin", returns={"backup_jobs": [_JOB["backup_job"]]})
def restores(request: Request) -> dict[str, Any]:
    """List the recent restores, newest first."""
    return {"backup_jobs": [_job(one) for one in request.store.read(service.restores)]}


@route("GET", "/backup-jobs/<job_id>", needs="admin", returns=_JOB)
def show_job(request: Request, job_id: str) -> dict[str, Any]:
    return {"backup_job": _job(request.store.read(lambda: service.job(job_id)))}


@route("GET", "/restore-points", needs="reader", query={"server_id": v.UUID}, returns={"restore_points": object})
def points(request: Request) -> dict[str, Any]:
    """List a server's restore points, newest first. Without `server_id`, list the newest of each deleted server."""

    def transaction() -> list[dict[str, Any]]:
        places = {one.id: one.destination for one in plans.listed() if request.context.is_admin}
        return [_point(one, places.get(one.plan_id)) for one in service.points(request, request.query.get("server_id"))]

    return {"restore_points": request.store.read(transaction)}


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
    return {"servers": [{"id": one.uuid, "name": one.name, "project_id": one.project_id} for one in rows]}


def _plan(plan: PlanRow) -> dict[str, Any]:
    backup, test = jobs.last(plan, "backup"), jobs.last(plan, "test")
    return {
        "id": plan.id,
        "destination": plan.destination,
        "stored_in": plan.destination,
        "repository_id": plan.repository_id,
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
        **{name: getattr(job.report, name) for name in ("summary", "errors", "notes", "backup")},
    }


def _point(point: PointRow, destination: str | None) -> dict[str, Any]:
    """A member gets no `destination`, and no detail of the test, which can name hosts and paths."""
    detail = point.test_detail if destination else None
    return {
        "id": point.id,
        "server_id": point.server_id,
        "server_name": point.name,
        "backup": point.backup,
        "destination": destination,
        "created_at": seconds_z(point.made_at),
        "devices": point.devices,
        "test": {"result": point.test_result, "detail": detail, "time": seconds_z(point.tested_at)},
    }
