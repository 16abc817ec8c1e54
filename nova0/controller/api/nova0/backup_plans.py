"""Backup plans of a project: list, make, remove. What they made stays."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import backup_plans
from nova0.controller.compute.service import backup_plans as service
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.formats import validation as v

_FIELDS = {
    "server_id": v.UUID,
    "tag": schemas.TAG,
    "volume_id": v.UUID,
    "makes": {"enum": ["snapshot", "backup"]},  # of volumes
    "period": {"enum": list(backup_plans.PERIOD_S)},
    "rotation": {"type": "integer", "minimum": 1, "maximum": 1000},
}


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
    body=v.wrapped("backup_plan", _FIELDS, ["period", "rotation"]),
    returns={"backup_plan": object},
)
def create(request: Request) -> dict[str, Any]:
    return {"backup_plan": _view(request, service.create(request, **request.body["backup_plan"]))}


@route("DELETE", "/backup-plans/<plan_id>", needs="member", success=204)
def delete(request: Request, plan_id: str) -> None:
    service.delete(request, plan_id)


def _view(request: Request, plan: BackupPlanRow) -> dict[str, Any]:
    runs = [
        {
            "volume_id" if "volume_id" in run else "server_id": id,
            "time": times.seconds_z(run["time"]),
            "error": backup_plans.error_of(run, request.context.is_admin),
        }
        for id, run in plan.runs.items()
    ]
    shown = {name: getattr(plan, name) for name in ("id", "project_id", *_FIELDS)}
    return shown | {"backup_type": backup_plans.backup_type(plan), "last_runs": runs}
