"""Shows and runs the plans for the API, and restores servers from them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from nova0.controller.backups import exposure, file_sessions, jobs, plans
from nova0.controller.backups.points import saved_servers
from nova0.controller.backups.tables import JobRow, PlanRow, PointRow
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import backup_plans
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.servers import instances
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.backup import BACKUP_PROPERTY, is_excluded
from nova0.objects.backup_files import FileAnswer, FileOrder, FileRequest
from nova0.objects.backup_plan import BUDGET_DAYS, JobKind, Restore, is_bucket
from nova0.objects.states import VmState

MAX_QUEUED_RESTORES = 100
OMITTED = (
    "snapshots and volume backups",
    "iSCSI LUNs, and the shared directories that are not marked with `nova0 share set NAME --backup`",
    "servers in cells",
    f"servers with the property {BACKUP_PROPERTY}=false",
)


@service_call("compute POST /cloud-backup-plans/{id}/run", needs="admin", resource="backup_plan")
@transactional
def run(caller: Caller, plan_id: str, kind: JobKind, within_budget: bool = False) -> JobRow:
    """Start a backup or a test, or return the one that is in progress."""
    if within_budget and kind != "test":
        raise BadRequest("within_budget: only a test has a download budget.")
    if (plan := find(plan_id)).is_paused:
        raise Conflict("The plan is paused, because the database was restored. Run `nova0 store accept`.")
    return jobs.enqueue(plan, kind, "sample" if within_budget else "request")


@service_call("compute POST /restore-points/{id}/restore", needs="admin", resource="backup_plan")
@transactional
def restore(caller: Caller, point_id: str, mode: str, name: str = "", device: str = "") -> JobRow:
    if (point := PointRow.one("id", point_id)) is None:
        raise NotFound.of("Restore point", point_id)
    if point.kind != "server":
        raise BadRequest(
            f"Only root restores a {point.kind}: run `nova0 restore --{point.kind} NAME` on the controller."
        )
    if bool(name) == (mode == "replace"):
        raise BadRequest("name: a copy or a new volume needs a name, and a restore in place has none.")
    if device not in (point.devices if mode == "disk" else [""]):
        raise BadRequest(f"device: only the mode disk has a device, which must be one of {', '.join(point.devices)}.")
    if len(jobs.unfinished()) >= MAX_QUEUED_RESTORES:
        raise Conflict(f"{MAX_QUEUED_RESTORES} restores are waiting. Try again when they have ended.")
    place = {"backup": point.backup, "server_id": point.server_id, "repository_id": point.repository_id}
    wanted = Restore(mode=mode, name=name, device=device, **place)  # type: ignore[arg-type]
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
    """Say what could keep the plan's backups from protecting the cloud."""
    backup = jobs.last_complete(plan)
    is_checked = backup and backup.report.repository_id
    found = backup.report.warnings if backup and is_checked else plan.destination_warnings
    return [*exposure.warnings(plan), *_proximity(plan), *found]


def monthly_download(plan: PlanRow) -> dict[str, Any] | None:
    """Return the most that the tests download in 30 days, as a multiple of the repository's size and in bytes.

    This is None for a directory or a host without a budget. The bytes are None before the first backup.
    """
    percent, days = plan.settings.budget_percent(plan.destination), plan.settings.test_every_days
    if not percent and not is_bucket(plan.destination):
        return None
    ratio = min(BUDGET_DAYS / days, percent / 100 if percent else BUDGET_DAYS) if days else 0.0
    size = backup.report.repository_bytes if (backup := jobs.last_complete(plan)) else 0
    return {"budget_percent": percent, "ratio": round(ratio, 2), "bytes": round(ratio * size) if size else None}


def _proximity(plan: PlanRow) -> list[str]:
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
        return PointRow.where("kind = 'server' AND server_id = ? ORDER BY made_at DESC, backup DESC", server_id)
    gone = "kind = 'server' AND NOT EXISTS (SELECT 1 FROM instance WHERE uuid = server_id AND deleted_at IS NULL)"
    return list({one.server_id: one for one in PointRow.where(f"{gone} ORDER BY made_at, backup")}.values())


def points_of(caller: Caller, kind: str, id: str) -> list[PointRow]:
    """Return the restore points of a volume or a share from while it belonged to the caller's project, newest first."""
    found = PointRow.where("kind = ? AND server_id = ? ORDER BY made_at DESC, backup DESC", kind, id)
    return [one for one in found if caller.context.is_admin or one.project_id == caller.project_id]


@service_call("compute GET /restore-points/{id}/files", needs="member", resource="backup_plan")
def files(caller: Caller, point_id: str, request: FileRequest) -> tuple[FileAnswer, Iterator[bytes]]:
    """List a directory of a restore point, or return the contents of a file or a directory."""

    def find_point() -> tuple[PointRow, PlanRow, str]:
        point = PointRow.one("id", point_id)
        server = InstanceRow.one("uuid", point.server_id) if point and point.project_id is None else None
        owner = (point and point.project_id) or (server and server.project_id) or ""
        if point is None or not (caller.context.is_admin or owner == caller.project_id):
            raise NotFound.of("Restore point", point_id)
        if request.device and request.device not in point.devices:
            raise BadRequest(f"device: the restore point has {', '.join(point.devices) or 'no disks'}.")
        return point, find(point.plan_id), owner

    point, plan, owner = caller.store.read(find_point)
    state_dir = caller.services.state_dir
    if (access := plans.access_of(plan, state_dir)) is None:
        raise Conflict(
            "The plan's secrets cannot be decrypted. Run `nova0 backup-plan set PLAN --to DESTINATION` again."
        )
    order = FileOrder(
        state_dir=str(state_dir),
        access=access,
        repository_id=point.repository_id,
        backup=point.backup,
        id=point.server_id,
        device=request.device,
    )
    return file_sessions.ask(order, owner, request, shows_causes=caller.context.is_admin)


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
    covered, saved = backup_plans.protected_servers(), saved_servers()
    attempts = [last.started_at if (last := jobs.last(plan, "backup")) else 0 for plan in plans.listed()]

    def has_cloud_plan(row: InstanceRow) -> bool:
        if not attempts or is_excluded(row.metadata or {}):
            return False
        has_no_disks = row.vm_state in (VmState.SHELVED_OFFLOADED, VmState.SOFT_DELETED)
        return row.uuid in saved or (row.launched_at or 0) > min(attempts) or has_no_disks

    return [row for row in rows if row.uuid not in covered and not has_cloud_plan(row)]
