"""Reports the backup plans that have failed or are overdue, and the time of each plan's last success."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.compute import backup_plans
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow
from nova0.controller.db.store import steady_now
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.controller.volume.tables import VolumeRow
from nova0.metrics import Family, Sample, gauge
from nova0.system import clock

OVERDUE_AFTER_S = 6 * 3600.0
CATCH_UP_S = 3600.0  # After the controller's start, the runs that it has missed get this long to begin.


def issues(services: Services) -> list[Issue]:
    """Return an issue for each server or volume whose last planned backup has failed or is overdue."""
    return services.store.read(lambda: [one for plan in BackupPlanRow.where("TRUE") for one in _issues(plan)])


def families(services: Services) -> list[Family]:
    """Return the time of each plan's last success. It is that of its oldest backup, and 0 before the first."""

    def last_success(plan: BackupPlanRow) -> float:
        return min((backup_plans.outcome(run)["succeeded"] for run in plan.runs.values()), default=0.0)

    def samples() -> list[Sample]:
        plans = [plan for plan in BackupPlanRow.where("TRUE") if plan.runs or not plan.tag]
        return [Sample({"plan": plan.id, "period": plan.period}, last_success(plan)) for plan in plans]

    about = "Start of the backup plan's last successful run, or 0."
    return [gauge("nova0_backup_plan_last_success_timestamp_seconds", about, *services.store.read(samples))]


def _issues(plan: BackupPlanRow) -> Iterator[Issue]:
    place, is_settled = f"backup plan {plan.id[:8]}", clock.uptime_s() > CATCH_UP_S
    stuck = "see whether it is busy with `nova0 ps --all` and `nova0 operation list`"
    limit_s = backup_plans.PERIOD_S[plan.period] + OVERDUE_AFTER_S
    # After a change of the time of day, two runs can be almost two periods apart.
    awaits_time = bool(plan.time_of_day) and now() - plan.scheduled_at <= limit_s
    first_due_at = plan.scheduled_at if plan.time_of_day else plan.created_at
    is_late = now() - first_due_at > OVERDUE_AFTER_S and (plan.pending or not awaits_time)
    if is_settled and is_late and not (plan.runs or plan.tag):
        yield Issue(
            place,
            "the first backup is overdue",
            stuck,
            plan.server_id or "",
            key="first overdue",
            title=f"The first backup of plan {plan.id[:8]} is overdue",
        )
    for id, run in plan.runs.items():
        kind, server = ("volume", "") if "volume_id" in run else ("server", id)
        if error := backup_plans.outcome(run)["failure"]:
            remedy = "fix the cause, and the plan tries again within an hour; `nova0 backup-plan list` shows it"
            if backup_plans.has_only_image(run):
                remedy = f"fix the cause, and run `nova0 backup-plan run {plan.id[:8]}`"
            yield Issue(
                place,
                f"the backup of {kind} {id} ({_name(kind, id)}) failed: {error}",
                remedy,
                server,
                key=f"failed {id}",
                title=f"Backup failed: {kind} {_name(kind, id)} was not saved",
            )
        elif is_settled and steady_now() - run["at"] > limit_s and (id in plan.pending or not awaits_time):
            yield Issue(
                place,
                f"the backup of {kind} {id} ({_name(kind, id)}) is overdue",
                stuck,
                server,
                key=f"overdue {id}",
                title=f"The backup of {kind} {_name(kind, id)} is overdue",
            )


def _name(kind: str, id: str) -> str:
    table, column = (VolumeRow, "id") if kind == "volume" else (InstanceRow, "uuid")
    return next((str(row.name) for row in table.where(f"{column} = ?", id, names=("name",)) if row.name), "no name")
