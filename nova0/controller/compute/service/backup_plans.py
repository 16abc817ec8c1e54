"""Creates and deletes a project's backup plans. Deleting a plan keeps its backups."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import backup_plan_quotas
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.servers import instances
from nova0.controller.volume import volumes, work

MAX_PLANS = 100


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
) -> BackupPlanRow:
    if sum(map(bool, (server_id, tag, volume_id))) != 1:
        raise BadRequest("backup_plan: give one of server_id, tag and volume_id.")
    if server_id and instances.get(server_id, caller.context).project_id != caller.project_id:
        raise BadRequest("server_id: the server belongs to another project. Use a token scoped to that project.")
    if volume_id and volumes.get(volume_id, caller.context).project_id != caller.project_id:
        raise BadRequest("volume_id: the volume belongs to another project. Use a token scoped to that project.")
    if volume_id:
        work.refuse_if_lun(volumes.get(volume_id, caller.context), "backup plans")
    plans = of_project(caller)
    for plan in plans:
        if (plan.server_id, plan.tag, plan.volume_id, plan.period, plan.makes) == (
            server_id,
            tag,
            volume_id,
            period,
            makes,
        ):
            raise Conflict(f"An equivalent backup plan, {plan.id}, already exists: remove it first.")
    if len(plans) >= MAX_PLANS:
        raise Forbidden(
            f"A project can have at most {MAX_PLANS} backup plans. Use a tag to cover many servers with one plan."
        )
    return BackupPlanRow.create(
        project_id=caller.project_id,
        user_id=caller.context.user_id,
        server_id=server_id,
        tag=tag,
        volume_id=volume_id,
        period=period,
        rotation=rotation,
        makes=makes,
    )


@service_call("compute DELETE /backup-plans/{id}", needs="member", resource="backup_plan")
@transactional
def delete(caller: Caller, plan_id: str) -> None:
    plan = BackupPlanRow.one("id", plan_id)
    if plan is None or not caller.context.can_see(plan.project_id):
        raise NotFound.of("Backup plan", plan_id)
    plan.delete_instance()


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
