"""Serves a project's backup plans, and the backups that they have made of a server."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import backup_coverage, backup_plans
from nova0.controller.compute.plan_backups import PlanBackup
from nova0.controller.compute.service import backup_plans as service
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.formats import validation as v
from nova0.controller.volume.tables import VolumeBackupRow
from nova0.objects import schedule

_FIELDS = {
    "server_id": v.UUID,
    "tag": schemas.TAG,
    "volume_id": v.UUID,
    "makes": {"enum": ["snapshot", "backup"]},  # of volumes
    "period": {"enum": list(backup_plans.PERIOD_S)},
    "rotation": {"type": "integer", "minimum": 1, "maximum": 1000},
    "time_zone": {"type": "string", "minLength": 1, "maxLength": schedule.MAX_ZONE_LENGTH},
}
_TIME = {"time": v.or_null({"type": "string", "pattern": schedule.TIME_PATTERN, "maxLength": 5})}
_CHANGES = {name: _FIELDS[name] for name in ("period", "rotation", "time_zone")} | _TIME
_BACKUPS = "/servers/<server_id>/plan-backups"


@route("GET", "/backup-plans", needs="reader", query={"all_projects": v.BOOLEAN}, returns={"backup_plans": object})
def index(request: Request) -> dict[str, Any]:
    listed = service.of_all_projects if v.truth(request.query.get("all_projects")) else service.of_project
    return {"backup_plans": request.store.read(lambda: [_view(request, plan) for plan in listed(request)])}


@route("GET", "/backup-plan-quotas", needs="reader", returns={"warning": object})
def quota_warning(request: Request) -> dict[str, Any]:
    """Say which quotas the project's plans will exceed, and how to raise them. The warning is null if they fit."""
    return {"warning": service.quota_warning(request)}


@route(
    "POST",
    "/backup-plans",
    needs="member",
    success=201,
    body=v.wrapped("backup_plan", _FIELDS | _TIME, ["period", "rotation"]),
    returns={"backup_plan": object},
)
def create(request: Request) -> dict[str, Any]:
    return _answer(request, service.create(request, **request.body["backup_plan"]))


@route("GET", "/backup-plans/<plan_id>", needs="reader", returns={"backup_plan": object})
def show(request: Request, plan_id: str) -> dict[str, Any]:
    return _answer(request, service.get(request, plan_id))


@route(
    "PATCH",
    "/backup-plans/<plan_id>",
    needs="member",
    body=v.wrapped("backup_plan", _CHANGES, []),
    also=(409,),
    returns={"backup_plan": object},
)
def update(request: Request, plan_id: str) -> dict[str, Any]:
    return _answer(request, service.update(request, plan_id, **request.body["backup_plan"]))


@route("POST", "/backup-plans/<plan_id>/run", needs="member", success=202, also=(409,), returns={"backup_plan": object})
def run(request: Request, plan_id: str) -> dict[str, Any]:
    """Run the plan now, or join its runs in progress. The plan is `running` until each target has a result."""
    return _answer(request, service.run(request, plan_id))


@route("DELETE", "/backup-plans/<plan_id>", needs="member", success=204)
def delete(request: Request, plan_id: str) -> None:
    service.delete(request, plan_id)


@route("GET", _BACKUPS, needs="reader", returns={"backups": list})
def backups(request: Request, server_id: str) -> dict[str, Any]:
    """List the backups that plans have made of a server, newest first."""
    return {"backups": [backup_view(one) for one in service.backups_of(request, server_id)]}


@route(
    "POST",
    _BACKUPS + "/<backup_id>/restore",
    needs="member",
    success=202,
    body=v.obj({"volumes": {"type": "boolean"}}, []),
    also=(409, 501),
)
def restore(request: Request, server_id: str, backup_id: str) -> None:
    """Return the server's root disk and its volumes to a backup."""
    service.restore(request, server_id, backup_id, **request.body)


def _answer(request: Request, plan: BackupPlanRow) -> dict[str, Any]:
    return {"backup_plan": request.store.read(lambda: _view(request, plan))}


def _view(request: Request, plan: BackupPlanRow) -> dict[str, Any]:
    runs = [
        {
            "volume_id" if "volume_id" in run else "server_id": id,
            "time": times.seconds_z(run["time"]),
            "error": backup_plans.error_of(run, request.context.is_admin),
            "running": backup_plans.is_running(run),
            "omitted": backup_plans.omitted(run),
            "stored_in": run.get("stored_in")
            or backup_coverage.place(plan, images="volume_id" not in run, volumes="volume_id" in run),
        }
        for id, run in plan.runs.items()
    ]
    servers = backup_coverage.of_plan(plan)
    return {name: getattr(plan, name) for name in ("id", "project_id", *_FIELDS)} | {
        "time": plan.time_of_day,
        "backup_type": backup_plans.backup_type(plan),
        "omits": backup_coverage.omissions(plan, servers),
        "stored_in": backup_coverage.stored_in(plan, servers),
        "running": bool(plan.pending) or any(run["running"] for run in runs),
        "last_runs": runs,
    }


def backup_view(backup: PlanBackup) -> dict[str, Any]:
    return {
        "id": backup.id,
        "name": backup.name,
        "status": backup.status,
        "created_at": times.seconds_z(backup.created_at),
        "image_id": backup.image.id if backup.image else None,
        "volumes": [
            {
                "volume_id": one.volume_id,
                "snapshot_id": None if isinstance(one, VolumeBackupRow) else one.id,
                "backup_id": one.id if isinstance(one, VolumeBackupRow) else None,
            }
            for one in backup.copies
        ],
        "stored_in": backup.stored_in,
    }
