"""Manages a project's backup plans, and restores their backups. Deleting a plan keeps its backups."""

from __future__ import annotations

from typing import TypedDict, Unpack

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import backup_plan_quotas, backup_plans, plan_backups
from nova0.controller.compute.operations.restore_plan_backup import RESTORE, RestorePlanBackup
from nova0.controller.compute.plan_backups import PlanBackup
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.servers import instances, server_actions
from nova0.controller.volume import volumes, work
from nova0.objects import schedule

MAX_PLANS = 100


class Changes(TypedDict, total=False):
    period: str
    rotation: int
    time: str | None
    time_zone: str


@service_call("compute POST /backup-plans", needs="member", resource="backup_plan")
@transactional
def create(
    caller: Caller,
    *,
    period: str,
    rotation: int,
    server_id: str | None = None,
    tag: str | None = None,
    volume_id: str | None = None,
    makes: str = "snapshot",
    time: str | None = None,
    time_zone: str = "UTC",
) -> BackupPlanRow:
    if sum(map(bool, (server_id, tag, volume_id))) != 1:
        raise BadRequest("backup_plan: give one of server_id, tag and volume_id.")
    if server_id and instances.get(server_id, caller.context).project_id != caller.project_id:
        raise BadRequest("server_id: the server belongs to another project. Use a token scoped to that project.")
    if volume_id and volumes.get(volume_id, caller.context).project_id != caller.project_id:
        raise BadRequest("volume_id: the volume belongs to another project. Use a token scoped to that project.")
    if volume_id:
        work.refuse_if_lun(volumes.get(volume_id, caller.context), "backup plans")
    plan = BackupPlanRow(
        project_id=caller.project_id,
        user_id=caller.context.user_id,
        server_id=server_id,
        tag=tag,
        volume_id=volume_id,
        period=period,
        rotation=rotation,
        makes=makes,
        time_of_day=time,
        time_zone=time_zone,
    )
    _check(plan)
    if len(of_project(caller)) >= MAX_PLANS:
        raise Forbidden(
            f"A project can have at most {MAX_PLANS} backup plans. Use a tag to cover many servers with one plan."
        )
    return BackupPlanRow.create(**plan.__data__)


@service_call("compute GET /backup-plans/{id}", needs="reader", resource="backup_plan")
def get(caller: Caller, plan_id: str) -> BackupPlanRow:
    return caller.store.read(lambda: _find(caller, plan_id))


@service_call("compute PATCH /backup-plans/{id}", needs="member", resource="backup_plan")
@transactional
def update(caller: Caller, plan_id: str, **changes: Unpack[Changes]) -> BackupPlanRow:
    """Change a plan. A new time of day takes effect when that time next arrives."""
    plan = _find(caller, plan_id)
    before = (plan.period, plan.time_of_day, plan.time_zone)
    columns = {"time_of_day" if name == "time" else name: value for name, value in changes.items()}
    for name, value in columns.items():
        setattr(plan, name, value)
    _check(plan)
    is_rescheduled = before != (plan.period, plan.time_of_day, plan.time_zone)
    BackupPlanRow.change({"id": plan.id}, **columns, scheduled_at=now() if is_rescheduled else plan.scheduled_at)
    return _find(caller, plan_id)


@service_call("compute POST /backup-plans/{id}/run", needs="member", resource="backup_plan")
@transactional
def run(caller: Caller, plan_id: str) -> BackupPlanRow:
    """Start a run for each target that has none in progress."""
    if not backup_plans.targets(plan := _find(caller, plan_id)):
        raise Conflict(f"Backup plan {plan.id} covers no server or volume at present, so there is nothing to back up.")
    backup_plans.run_now(plan)
    return _find(caller, plan_id)


@service_call("compute GET /servers/{id}/plan-backups", needs="reader", resource="server")
def backups_of(caller: Caller, server_id: str) -> list[PlanBackup]:
    """Return the backups that plans have made of a server, newest first. The server may be deleted."""
    return caller.store.read(lambda: plan_backups.of_server(instances.get(server_id, caller.context, deleted=True)))


@service_call("compute POST /servers/{id}/plan-backups/{id}/restore", needs="member", resource="server")
@transactional
def restore(caller: Caller, server_id: str, backup_id: str, volumes: bool = True) -> None:
    body = {"id": backup_id, "volumes": volumes}
    server_actions.begin_task(RestorePlanBackup.kind, RESTORE, server_id, caller.context, body)


def _find(caller: Caller, plan_id: str) -> BackupPlanRow:
    plan = BackupPlanRow.one("id", plan_id)
    if plan is None or not caller.context.can_see(plan.project_id):
        raise NotFound.of("Backup plan", plan_id)
    return plan


def _check(plan: BackupPlanRow) -> None:
    """Raise BadRequest for an unknown time zone, and Conflict if another plan does the same."""

    def effect(one: BackupPlanRow) -> tuple[object, ...]:
        time = one.time_of_day and (one.time_of_day, one.time_zone)
        return one.server_id, one.tag, one.volume_id, one.period, one.makes, time

    try:
        schedule.zone(plan.time_zone)
    except ValueError as error:
        raise BadRequest(f"time_zone: {error}.") from None
    for other in BackupPlanRow.where("project_id = ? AND id <> ?", plan.project_id, plan.id):
        if effect(other) == effect(plan):
            raise Conflict(f"An equivalent backup plan, {other.id}, already exists: remove it first.")


@service_call("compute DELETE /backup-plans/{id}", needs="member", resource="backup_plan")
@transactional
def delete(caller: Caller, plan_id: str) -> None:
    _find(caller, plan_id).delete_instance()


@service_call("compute GET /backup-plan-quotas", needs="reader", resource="backup_plan")
def quota_warning(caller: Caller) -> str | None:
    """Return a warning with a remedy if the project's plans will exceed a quota."""

    def transaction() -> str | None:
        over = backup_plan_quotas.shortfalls(caller.project_id, of_project(caller))
        return backup_plan_quotas.warning(caller.project_id, over) if over else None

    return caller.store.read(transaction)


def of_all_projects(caller: Caller) -> list[BackupPlanRow]:
    """Return every plan, inside a transaction. Raise Forbidden unless the caller is an administrator."""
    if not caller.context.is_admin:
        raise Forbidden("all_projects: only an administrator can list the backup plans of other projects.")
    return list(BackupPlanRow.select().order_by(BackupPlanRow.created_at, BackupPlanRow.id))


def of_project(caller: Caller) -> list[BackupPlanRow]:
    table = BackupPlanRow
    return list(table.select().where(table.project_id == caller.project_id).order_by(table.created_at, table.id))
