"""Reports the plans that have failed, are overdue or are paused, and the time of each plan's last success."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.backups import jobs, plans
from nova0.controller.backups.tables import JobRow, PlanRow
from nova0.controller.compute import backup_health
from nova0.controller.db.base_table import now
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.metrics import Family, Sample
from nova0.system import clock


def issues(services: Services) -> list[Issue]:
    return services.store.read(lambda: [one for plan in plans.listed() for one in _issues(plan)])


def families(services: Services) -> list[Family]:
    """Return the last success of every plan, including those of the projects."""
    [family] = backup_health.families(services)
    for plan in services.store.read(plans.listed):
        family.samples.append(Sample({"plan": plan.id, "period": plan.settings.period}, plan.succeeded_at))
    return [family]


def _issues(plan: PlanRow) -> Iterator[Issue]:
    name = plan.id[:8]
    place, show, run = f"backup plan {name}", f"`nova0 backup-plan show {name}`", f"nova0 backup-plan run {name}"
    if plan.is_paused:
        yield Issue(place, "the plan is paused, because the database was restored", "run `nova0 store accept`")
        return
    backup, test = jobs.last(plan, "backup"), jobs.last(plan, "test")
    if backup and backup.state == "failed":
        yield Issue(place, f"the backup of the cloud failed: {_errors(backup)}", f"fix the cause, and run `{run}`")
    elif _is_overdue(plan):
        yield Issue(place, "the backup of the cloud is overdue", f"see its progress with {show}")
    if test and test.state == "failed":
        remedy = f"see {show}, fix the cause, run `{run}`, and repeat it with --test"
        yield Issue(place, f"the test of the backups failed: {_errors(test)}", remedy)


def _is_overdue(plan: PlanRow) -> bool:
    """Return whether a backup has not started or not ended in time. One that was missed first gets time to catch up."""
    started = [job.started_at for job in jobs.unfinished() if (job.plan_id, job.kind) == (plan.id, "backup")]
    due = min([plan.settings.schedule().next(plan.counted_from), *started])
    return clock.uptime_s() > backup_health.CATCH_UP_S and now() - due > backup_health.OVERDUE_AFTER_S


def _errors(job: JobRow) -> str:
    first, *others = job.report.errors
    return f"{first} (and {len(others)} more)" if others else str(first)
