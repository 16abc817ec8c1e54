"""Shows and runs the plans for the API, and restores servers from them."""

from __future__ import annotations

from nova0.controller.backups import jobs, plans
from nova0.controller.backups.tables import JobRow, PlanRow, PointRow
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import backup_plans
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.servers import instances
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.backup import BACKUP_PROPERTY, is_excluded
from nova0.objects.backup_plan import JobKind, Restore
from nova0.objects.states import VmState

MAX_QUEUED_RESTORES = 100
OMITTED = (
    "snapshots and volume backups",
    "shared directories and iSCSI LUNs",
    "servers in cells",
    f"servers with the property {BACKUP_PROPERTY}=false",
)


@service_call("compute POST /cloud-backup-plans/{id}/run", needs="admin", resource="backup_plan")
@transactional
def run(caller: Caller, plan_id: str, kind: JobKind) -> JobRow:
    """Start a backup or a test, or return the one that is in progress."""
    if (plan := find(plan_id)).is_paused:
        raise Conflict("The plan is paused, because the database was restored. Run `nova0 store accept`.")
    return jobs.enqueue(plan, kind, "request")


@service_call("compute POST /restore-points/{id}/restore", needs="admin", resource="backup_plan")
@transactional
def restore(caller: Caller, point_id: str, mode: str, name: str = "", device: str = "") -> JobRow:
    if (point := PointRow.one("id", point_id)) is None:
        raise NotFound.of("Restore point", point_id)
    if bool(name) == (mode == "replace"):
        raise BadRequest("name: a copy or a new volume needs a name, and a restore in place has none.")
    if device not in (point.devices if mode == "disk" else [""]):
        raise BadRequest(f"device: only the mode disk has a device, which must be one of {', '.join(point.devices)}.")
    if len(jobs.unfinished()) >= MAX_QUEUED_RESTORES:
        raise Conflict(f"{MAX_QUEUED_RESTORES} restores are waiting. Try again when they have ended.")
    wanted = Restore(mode=mode, backup=point.backup, server_id=point.server_id, name=name, device=device)  # type: ignore[arg-type]
    return jobs.enqueue(find(point.plan_id), "restore", "request", wanted)


def find(plan_id: str) -> PlanRow:
    """Return a plan. Call this and the following functions inside a transaction."""
    if plan := PlanRow.one("id", plan_id):
        return plan
    raise NotFound.of("Backup plan", plan_id)


def job(job_id: str) -> JobRow:
    if found := JobRow.one("uuid", job_id):
        return found
    raise NotFound.of("Backup job", job_id)


def restores() -> list[JobRow]:
    return JobRow.where("kind = 'restore' ORDER BY id DESC")


def warnings(plan: PlanRow) -> list[str]:
    """Say what the plan's backups share with their originals."""
    host = plan.destination.partition(":/")[0]
    on_host = InstanceRow.where("host = ? AND deleted_at IS NULL LIMIT 1", host, names=("uuid",)) or VolumeRow.where(
        "host = ? LIMIT 1", host, names=("id",)
    )
    if plan.warning or not on_host:
        return [plan.warning] if plan.warning else []
    return [f"{host} also has servers or volumes, which are lost together with their backups if it fails"]


def points(caller: Caller, server_id: str | None) -> list[PointRow]:
    """Return a server's restore points, newest first. Without a server, return the newest of each deleted one."""
    if server_id is None and not caller.context.is_admin:
        raise Forbidden("server_id: only an administrator can list the restore points of deleted servers.")
    if server_id is not None:
        if not caller.context.is_admin:
            instances.get(server_id, caller.context, in_cell=True)
        return PointRow.where("server_id = ? ORDER BY made_at DESC, backup DESC", server_id)
    gone = "NOT EXISTS (SELECT 1 FROM instance WHERE uuid = server_id AND deleted_at IS NULL)"
    return list({one.server_id: one for one in PointRow.where(f"{gone} ORDER BY made_at, backup")}.values())


def unprotected(caller: Caller, all_projects: bool) -> list[InstanceRow]:
    """Return the servers that no plan covers, or that the cloud's plans have tried to save and have no backup of.

    Servers in cells are left out, because their sites back them up.
    """
    if all_projects and not caller.context.is_admin:
        raise Forbidden("all_projects: only an administrator can list the servers of other projects.")
    scope, values = ("TRUE", ()) if all_projects else ("project_id = ?", (caller.project_id,))
    live = "deleted_at IS NULL AND cell IS NULL AND launched_at IS NOT NULL"  # This omits spares and test copies.
    names = ("uuid", "name", "project_id", "metadata", "launched_at", "vm_state")
    rows = InstanceRow.where(f"{scope} AND {live} ORDER BY name, id", *values, names=names)
    covered, saved = backup_plans.protected_servers(), jobs.saved_servers()
    attempts = [last.started_at if (last := jobs.last(plan, "backup")) else 0 for plan in plans.listed()]

    def has_cloud_plan(row: InstanceRow) -> bool:
        if not attempts or is_excluded(row.metadata or {}):
            return False
        has_no_disks = row.vm_state in (VmState.SHELVED_OFFLOADED, VmState.SOFT_DELETED)
        return row.uuid in saved or (row.launched_at or 0) > min(attempts) or has_no_disks

    return [row for row in rows if row.uuid not in covered and not has_cloud_plan(row)]
