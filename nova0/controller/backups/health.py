"""Reports the plans that have failed or are overdue, paused or exposed, and the time of each plan's last success."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.backups import exposure, jobs, plans
from nova0.controller.backups.tables import JobRow, PlanRow
from nova0.controller.compute import backup_health
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.metrics import Family, Sample
from nova0.objects.backup_plan import ABORTED, Fault, Unproven
from nova0.objects.server_properties import BOOT_TEST
from nova0.system import clock
from nova0.system.clock import utc_minute

UNPROVEN_INTERVALS = 2  # The third scheduled test without a pass raises the issue.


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
    for share in () if plan.is_encrypted else exposure.overlapping_shares(plan):
        what = f"servers with share {share.name} can read the unencrypted backups, which have every key of the cloud"
        remedy = f"move the backups out of the share, and run `nova0 backup-plan set {name} --to DESTINATION`"
        title = f"The backups in {plan.destination} are exposed by share {share.name}"
        yield Issue(place, what, remedy, key=f"exposed {share.id}", title=title)
    if plan.is_paused:
        what, title = (
            "the plan is paused, because the database was restored",
            f"Backups to {plan.destination} are paused",
        )
        yield Issue(place, what, "run `nova0 store accept`", key="paused", title=title)
        return
    backup, test = jobs.last(plan, "backup"), jobs.last(plan, "test")
    for key, fault in _faults(backup):
        title = f"Backup failed: {fault.effect} (plan for {plan.destination})"
        remedy = f"see the details with {show}, and run `{run}` after the repair"
        yield Issue(place, f"the backup of the cloud failed: {fault.error}", remedy, key=f"backup {key}", title=title)
    if _is_overdue(plan):
        what, title = "the backup of the cloud is overdue", f"The backup to {plan.destination} is overdue"
        yield Issue(place, what, f"see its progress with {show}", key="overdue", title=title)
    for key, fault in _faults(test):
        if test and key in test.report.unproven and not _must_pass(key):  # An earlier test has found this fault.
            continue
        title = f"Backup test failed: {fault.effect} (plan for {plan.destination})"
        remedy = f"see the details with {show}, and run `{run}` and `{run} --test` after the repair"
        yield Issue(place, f"the test of the backups failed: {fault.error}", remedy, key=f"test {key}", title=title)
    for id, server, unproven in _unproven(plan, test) if test else ():
        what = f"no test has started server {id} from its backup since {utc_minute(unproven.since)}: {unproven.detail}"
        remedy = (
            f"run `{run} --test` after the repair; if the server cannot pass, give it the property {BOOT_TEST}=optional"
        )
        title = f"Backup not tested: server {server} has no recent pass (plan for {plan.destination})"
        yield Issue(place, what, remedy, key=f"unproven {id}", title=title)


def _faults(job: JobRow | None) -> list[tuple[str, Fault]]:
    """Return the faults by key. That of the whole job comes first, because it is the worst."""
    return sorted(jobs.faults(job).items(), key=lambda pair: pair[0] != ABORTED) if job else []


def _unproven(plan: PlanRow, test: JobRow) -> Iterator[tuple[str, str, Unproven]]:
    """Yield the ID and the name of each server that no longer passes, or has not passed for several intervals."""
    if not (days := plan.settings.test_every_days):
        return
    limit_s = (UNPROVEN_INTERVALS * days - 0.5) * jobs.DAY_S  # A test can start half a day early.
    for id, one in test.report.unproven.items():
        is_late = one.has_passed or test.started_at - one.since >= limit_s
        if is_late and id not in test.report.faults and (row := _must_pass(id)):
            yield id, row.name, one


def _must_pass(server_id: str) -> InstanceRow | None:
    """Return a server, unless it is deleted or its boot test is optional."""
    row = InstanceRow.one("uuid", server_id)
    return row if row and row.deleted_at is None and row.metadata.get(BOOT_TEST) != "optional" else None


def _is_overdue(plan: PlanRow) -> bool:
    """Return whether a backup has not started or not ended in time. One that was missed first gets time to catch up."""
    started = [job.started_at for job in jobs.unfinished() if (job.plan_id, job.kind) == (plan.id, "backup")]
    due = min([plan.settings.schedule().next(plan.counted_from), *started])
    return clock.uptime_s() > backup_health.CATCH_UP_S and now() - due > backup_health.OVERDUE_AFTER_S
