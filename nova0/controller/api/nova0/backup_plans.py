"""Backup plans of a project: list, make, remove. What they made stays."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import backup_plans, instances
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.volume import volumes

MOST = 100  # of a project
_FIELDS = {
    "server_id": v.UUID,
    "tag": schemas.TAG,
    "volume_id": v.UUID,
    "makes": {"enum": ["snapshot", "backup"]},  # of volumes
    "period": {"enum": list(backup_plans.PERIOD_S)},
    "rotation": {"type": "integer", "minimum": 1, "maximum": 1000},
}


@route("GET", "/backup-plans", needs="reader")
def index(request: Request) -> dict[str, Any]:
    return {"backup_plans": request.store.read(lambda: [_view(request, plan) for plan in _own(request)])}


@route(
    "POST", "/backup-plans", needs="member", success=201, body=v.wrapped("backup_plan", _FIELDS, ["period", "rotation"])
)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["backup_plan"]
    server_id, tag, volume_id = wanted.get("server_id"), wanted.get("tag"), wanted.get("volume_id")
    if sum(map(bool, (server_id, tag, volume_id))) != 1:
        raise BadRequest("backup_plan: give one of server_id, tag and volume_id.")
    same = (server_id, tag, volume_id, wanted["period"], wanted.get("makes", "snapshot"))

    def closure() -> dict[str, Any]:
        if server_id and instances.get(server_id, request.context).project_id != request.project_id:
            raise BadRequest("server_id: the server belongs to another project. Use a token scoped to that project.")
        if volume_id and volumes.get(volume_id, request.context).project_id != request.project_id:
            raise BadRequest("volume_id: the volume belongs to another project. Use a token scoped to that project.")
        plans = _own(request)
        for plan in plans:
            if (plan.server_id, plan.tag, plan.volume_id, plan.period, plan.makes) == same:
                raise Conflict(f"An equivalent backup plan, {plan.id}, already exists: remove it first.")
        if len(plans) >= MOST:
            raise Forbidden(
                f"A project can have at most {MOST} backup plans. Use a tag to cover many servers with one plan."
            )
        made = BackupPlanRow.create(project_id=request.project_id, user_id=request.context.user_id, **wanted)
        return _view(request, made)

    return {"backup_plan": request.store.write(closure)}


@route("DELETE", "/backup-plans/<plan_id>", needs="member", success=204)
def delete(request: Request, plan_id: str) -> None:
    def closure() -> None:
        plan = BackupPlanRow.one("id", plan_id)
        if plan is None or not request.context.can_see(plan.project_id):
            raise NotFound.of("Backup plan", plan_id)
        plan.delete_instance()

    request.store.write(closure)


def _own(request: Request) -> list[BackupPlanRow]:
    table = BackupPlanRow
    return list(table.select().where(table.project_id == request.project_id).order_by(table.created_at, table.id))


def _view(request: Request, plan: BackupPlanRow) -> dict[str, Any]:
    runs = [
        {
            "volume_id" if "volume_id" in run else "server_id": id,
            "time": times.seconds_z(run["time"]),
            "error": backup_plans.error_of(run, request.context.is_admin),
        }
        for id, run in plan.runs.items()
    ]
    shown = {name: getattr(plan, name) for name in ("id", *_FIELDS)}
    return shown | {"backup_type": backup_plans.backup_type(plan), "last_runs": runs}
