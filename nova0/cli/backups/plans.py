"""Finds, describes and runs backup plans through the API, both those of projects and those of the whole cloud."""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from nova0.cli import nouns
from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.output import Progress
from nova0.objects.backup_plan import BUDGET_DAYS, KEEP_ALL_HOURS

Plan = dict[str, Any]
CLOUD_PLANS = "/cloud-backup-plans"
POLL_INTERVAL_S = 0.5
RECONNECT_TIMEOUT_S = 300.0
# A plan for the whole cloud gets the keys of a project's plan, so that a program can read a list of both kinds.
_NO_TARGET: Plan = dict.fromkeys(("project_id", "server_id", "tag", "volume_id", "backup_type"))


def is_for_cloud(plan: Plan) -> bool:
    return "destination" in plan


def of_cloud(args: argparse.Namespace) -> tuple[Cloud | None, list[Plan]]:
    """Return an administrator's session and the plans for the whole cloud, or nothing if the user cannot see them."""
    with suppress(Failure):  # The user is no administrator, or the controller is of an earlier release.
        if (admin := workflows.connect(args)).is_admin:
            found = admin.get("nova0", CLOUD_PLANS)["cloud_backup_plans"]
            more = [{"makes": "backup", "rotation": one["keep_last"], "last_runs": []} for one in found]
            return admin, [one | _NO_TARGET | keys for one, keys in zip(found, more, strict=True)]
    return None, []


def find(args: argparse.Namespace) -> tuple[Cloud, Plan]:
    """Return the plan with the ID in `args.plan`, or the only plan, and a session that may use it."""
    cloud, (admin, whole) = Cloud.of(args), of_cloud(args)
    listed = [*whole, *cloud.get("nova0", "/backup-plans", all_projects=cloud.is_admin)["backup_plans"]]
    if args.plan is None and len(listed) != 1:
        raise Failure("name a plan: `nova0 backup-plan list` shows their IDs", code=2)
    names = [{"id": one["id"], "name": one["id"][:8], "plan": one} for one in listed]
    plan = nouns.chosen(names, args.plan or listed[0]["id"], "backup plan")["plan"]
    return admin if admin and is_for_cloud(plan) else cloud, plan


def when(plan: Plan) -> str:
    """Describe the schedule, as in "daily at 02:00 UTC"."""
    day = " on Sunday" * (plan["period"] == "weekly")
    return f"{plan['period']}{day} at {plan['time']} {plan['time_zone']}" if plan.get("time") else str(plan["period"])


def kept(plan: Plan) -> str:
    periods = [f"{plan[f'keep_{one}']} {one}" for one in ("daily", "weekly", "monthly") if plan.get(f"keep_{one}")]
    return ", ".join([f"the newest {plan['rotation']}", *periods])


def also_kept(plan: Plan) -> str:
    """Describe the backups that a plan for the whole cloud keeps whatever its numbers are."""
    existing = ", and those from before the plan" * (plan.get("existing_backups") != [])
    return f"all backups of the last {KEEP_ALL_HOURS} hours, the last scheduled one{existing}"


def outcome(job: Plan | None) -> str:
    """Describe a finished job of a plan for the whole cloud."""
    return f"{job['finished_at']}, {job['status']}" + f": {job['summary']}" * bool(job["summary"]) if job else "not yet"


def job_stage(job: Plan) -> str:
    return "" if job["finished_at"] else job["stage"] or job["status"]


def wait(read: Callable[[], Plan], stage: Callable[[Plan], str], quiet: bool) -> Plan:
    """Show the progress until `stage` returns "", and return the last state. A restart of the controller is awaited."""
    progress, answered_at = Progress(quiet), time.monotonic()
    try:
        while True:
            try:
                name, _, detail = stage(state := read()).partition(": ")
                if not name:
                    return state
                progress.stage(name, detail)
                answered_at = time.monotonic()
            except NoCloud:
                if time.monotonic() - answered_at > RECONNECT_TIMEOUT_S:
                    raise
                progress.stage("waiting for the controller")
            time.sleep(POLL_INTERVAL_S)
    except KeyboardInterrupt:
        raise Failure("interrupted: the run continues, and this command joins it again", code=130) from None
    finally:
        progress.end()


def downloads(plan: Plan) -> str:
    """Describe what the tests of a plan for the whole cloud download, or return "" if its destination is local."""
    if not (expected := plan.get("monthly_download")):
        return ""
    size = f", which is now {expected['bytes'] / 1e9:.2f} GB" if expected["bytes"] else ""
    limit = "" if expected["budget_percent"] else "; --download-budget limits that"
    return (
        f"at most {expected['ratio']:g} times the repository's size in {BUDGET_DAYS} days{size}{limit}"
        if expected["ratio"]
        else "nothing"
    )
