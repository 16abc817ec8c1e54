"""Decides which jobs are due, and records their progress and results. All functions run inside a transaction."""

from __future__ import annotations

from msgspec.structs import replace

from nova0.controller.backups import plans, points
from nova0.controller.backups.tables import JobRow, PlanRow
from nova0.controller.db.activity import records
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.activity.table import RUNNING
from nova0.controller.db.base_table import now
from nova0.controller.db.store import Topic, notify, steady_now
from nova0.objects.backup_plan import Fault, JobKind, Report, Restore, Update

RETRY_S = 3600.0
DAY_S = 86_400
MAX_INTERRUPTIONS = 3
MAX_HISTORY = 10  # A plan keeps this many finished jobs of each kind, and those of its last scheduled backup.


def unfinished() -> list[JobRow]:
    """Return the queued and the running jobs, oldest first."""
    return JobRow.where("finished_at IS NULL ORDER BY id")


def last(plan: PlanRow, kind: str) -> JobRow | None:
    """Return the job that has finished last."""
    found = JobRow.where("plan_id = ? AND kind = ? AND finished_at IS NOT NULL ORDER BY id DESC LIMIT 1", plan.id, kind)
    return found[0] if found else None


def last_complete(plan: PlanRow) -> JobRow | None:
    """Return the last job that has written a backup."""
    found = JobRow.where("plan_id = ? AND kind = 'backup' AND finished_at IS NOT NULL ORDER BY id DESC", plan.id)
    return next((job for job in found if job.report.backup), None)


def due() -> list[tuple[PlanRow, JobKind, str]]:
    """Return the kind and the cause of the job that each idle plan needs now."""
    busy = {job.plan_id for job in unfinished() if job.kind != "restore"}
    found: list[tuple[PlanRow, JobKind, str]] = []
    for plan in (one for one in plans.listed() if not one.is_paused and one.id not in busy):
        backup = last(plan, "backup")
        if plan.settings.schedule().is_due(plan.counted_from, now()):
            found.append((plan, "backup", "schedule"))
        elif backup and _needs_retry(backup):
            found.append((plan, "backup", "retry"))
        elif backup and backup.report.backup and _needs_test(plan, backup):
            found.append((plan, "test", "schedule"))
    return found


def enqueue(plan: PlanRow, kind: JobKind, cause: str, restore: Restore | None = None) -> JobRow:
    """Return a new job, or the plan's unfinished job that does the same. A requested test ignores the budget."""
    notify(Topic.BACKUPS)
    exceeds_budget = (kind, cause) == ("test", "request") and plan.settings.budget_percent(plan.destination)
    for job in unfinished():
        if exceeds_budget and job.cause in ("schedule", "sample"):
            continue
        if (job.plan_id, job.kind, job.restore) == (plan.id, kind, restore):
            if cause == "request" and job.cause != cause:
                JobRow.change({"uuid": job.uuid}, cause="joined")
            return job
    job = JobRow.create(plan_id=plan.id, kind=kind, cause=cause, restore=restore)
    subject = Subject("cloud-backup-plan", plan.id, plan.destination)
    records.add(f"cloud-backup.{kind}", subject, is_private=True, result=RUNNING, operation_id=job.uuid)
    return job


def begin(job: JobRow) -> None:
    JobRow.change({"uuid": job.uuid}, state="running", stage="", started_at=now())
    if job.kind == "backup":
        PlanRow.change({"id": job.plan_id}, counted_from=now())


def requeue(uuid: str) -> None:
    JobRow.change({"uuid": uuid, "state": "running"}, state="queued", stage="")


def interrupted(job: JobRow) -> None:
    """Queue a job again that was running when the controller stopped, unless that is unsafe or keeps happening."""
    if job.kind == "restore":
        finish(job, Report(errors=["the controller stopped during the restore: check the server, and restore again"]))
    elif job.interruptions >= MAX_INTERRUPTIONS:
        finish(job, Report(errors=[f"the controller stopped during {job.interruptions + 1} attempts"]))
    else:
        JobRow.change({"uuid": job.uuid}, state="queued", stage="", interruptions=job.interruptions + 1)


def record(job: JobRow, update: Update) -> None:
    """Store one line of a job's output, unless the job has been removed."""
    if JobRow.one("uuid", job.uuid) is None:
        return
    if update.stage:
        JobRow.change({"uuid": job.uuid}, stage=update.stage)
    points.record(job.plan_id, update)
    if update.report:
        finish(job, update.report)


def finish(job: JobRow, report: Report) -> None:
    if job.kind != "restore":
        report = _with_history(job, report)
    state = "failed" if report.errors else "done"
    ended = {"finished_at": now(), "finished_steady": steady_now()}
    JobRow.change({"uuid": job.uuid}, state=state, stage="", report=report, **ended)
    records.end(job.uuid, state, "; ".join(filter(None, [report.summary, *report.errors[:3]])))
    if job.kind == "backup" and state == "done":
        PlanRow.change({"id": job.plan_id}, succeeded_at=now())
    history = JobRow.where("plan_id = ? AND kind = ? AND finished_at IS NOT NULL ORDER BY id", job.plan_id, job.kind)
    needed = {one.id for one in _last_scheduled(job.plan_id)}
    for old in history[:-MAX_HISTORY]:
        if old.id not in needed:
            old.delete_instance()


def faults(job: JobRow) -> dict[str, Fault]:
    """Return the faults of a finished job, including the earlier ones that it has not reached."""
    report: Report = job.report
    if report.faults or not report.errors:
        return report.faults
    first, *others = report.errors  # Release 0.4.0 has stored this report.
    error = f"{first} (and {len(others)} more)" if others else first
    return {"incomplete": Fault("it is incomplete", error)} if report.summary else _aborted(job, error).faults


def scheduled_backups(job: JobRow) -> list[str]:
    """Return the earlier backups that must outlast a job, because they are those of the plan's last scheduled run."""
    return [] if job.cause == "schedule" else [one.report.backup for one in _last_scheduled(job.plan_id)]


def complete_restored(repository_id: str, backup: str) -> None:
    """Finish the job that has written the backup from which this database comes. The database saw it running."""
    plan = plans.of_repository(repository_id)
    for job in unfinished():
        if plan and (job.plan_id, job.kind, job.state) == (plan.id, "backup", "running"):
            report = Report(backup=backup, summary=f"backup {backup}, from which the database was restored")
            JobRow.change({"uuid": job.uuid}, state="done", stage="", report=report, finished_at=job.started_at)
            PlanRow.change({"id": plan.id}, succeeded_at=job.started_at)
            records.end(job.uuid, "done", report.summary)


def _aborted(job: JobRow, error: str) -> Report:
    (report := Report()).abort(job.kind, error)
    return report


def _with_history(job: JobRow, report: Report) -> Report:
    """Add what earlier jobs have found and this one has not refuted, so that no health issue ends without a reason."""
    if report.errors and not report.faults:
        report = replace(report, faults=_aborted(job, report.errors[0]).faults)
    previous = last(PlanRow(id=job.plan_id), job.kind)
    before: Report = previous.report if previous else Report()
    earlier = faults(previous) if previous else {}
    report = replace(report, rotation=report.rotation or before.rotation)
    if not report.summary:
        return replace(report, faults=earlier | report.faults, passed=before.passed, unproven=before.unproven)
    started_at = JobRow.known("uuid", job.uuid).started_at
    unproven = {
        id: replace(
            before.unproven.get(id) or replace(one, since=started_at, has_passed=id in before.passed), detail=one.detail
        )
        for id, one in report.unproven.items()
    }
    still_failed = {id: earlier[id] for id in unproven if id in earlier}
    still_failed |= {key: fault for key, fault in earlier.items() if _is_on_other_disk(job.plan_id, key, report)}
    skipped = {id: earlier[id] for id in report.skipped if id in earlier}
    for id in before.unproven.keys() & report.skipped:  # The time that a server waits for the budget does not count.
        assert previous
        unproven[id] = replace(one := before.unproven[id], since=one.since + started_at - previous.started_at)
    return replace(
        report,
        errors=report.errors + [fault.error for id, fault in skipped.items() if id not in unproven],
        faults=still_failed | skipped | report.faults,
        passed=report.passed + [id for id in before.passed if id in report.skipped],
        unproven=unproven,
    )


def _is_on_other_disk(plan_id: str, key: str, report: Report) -> bool:
    """Return whether a fault belongs to one of the plan's rotated disks that the job has not seen."""
    kind, _, disk = key.partition(" ")
    if kind not in ("damage", "database") or not (plan := PlanRow.one("id", plan_id)) or not report.repository_id:
        return False
    return (disk or plan.repository_id) in {plan.repository_id, *plan.other_repositories} - {report.repository_id}


def _last_scheduled(plan_id: str) -> list[JobRow]:
    """Return the last scheduled job that has written a backup, and the last retry and joined job that followed it.

    The latter may stand for a scheduled run, but they can also be the retry of a request.
    """
    found: dict[str, JobRow] = {}
    for job in JobRow.where("plan_id = ? AND kind = 'backup' AND cause <> 'request' ORDER BY id DESC", plan_id):
        if job.report.backup and "schedule" not in found:
            found.setdefault(job.cause, job)
    return list(found.values())


def _needs_retry(backup: JobRow) -> bool:
    """A run that saved nothing is repeated until it works. One that saved a part is repeated once."""
    is_worthwhile = backup.state == "failed" and not (backup.report.backup and backup.cause == "retry")
    return is_worthwhile and steady_now() - backup.finished_steady >= RETRY_S


def _needs_test(plan: PlanRow, backup: JobRow) -> bool:
    """A test follows a backup. After a failure, it follows each one. Each rotated disk has its own interval."""
    days = plan.settings.test_every_days
    tests = JobRow.where("plan_id = ? AND kind = 'test' AND finished_at IS NOT NULL ORDER BY id DESC", plan.id)
    if plan.other_repositories and tests and tests[0].id < backup.id:
        tests = [one for one in tests if one.report.repository_id in ("", backup.report.repository_id)]
    test = tests[0] if tests else None
    if not days or test is None:
        return bool(days)
    is_old = abs(backup.started_at - test.started_at) >= (days - 0.5) * DAY_S
    if (rotation := test.report.rotation) and rotation.advanced_at:  # The last test may only have repeated failures.
        is_old |= abs(backup.started_at - rotation.advanced_at) >= days * DAY_S
    return backup.id > test.id and (is_old or test.state == "failed")
