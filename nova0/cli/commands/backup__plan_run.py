"""Run a backup plan now, or join its run in progress, and wait for the result.

A plan for the whole cloud keeps its recent backups. In a plan for servers or a volume, the new backup counts towards
--keep, so a plan that already has that many deletes its oldest.

The exit code is 1 if anything was not saved, or with --test if a backup is damaged or a server does not start from it.
--test reads the whole repository, whatever its download budget is, unless you add --within-budget.

Example:
    $ nova0 backup-plan run 3f2a9c1e
    backup 000008-20261228T030000Z: the controller, 3 servers, 1 volume; 212.4 MB read from disks, 96.0 MB added
"""

import argparse
from typing import Any

from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("plan", nargs="?", metavar="PLAN", help="plan ID, which is optional if there is only one plan")
    parser.add_argument("--test", action="store_true", help="test the backups of a plan for the whole cloud instead")
    parser.add_argument(
        "--within-budget", action="store_true", help="with --test: read only what the next scheduled test would read"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.backups import plans
    from nova0.cli.failure import Failure

    if args.within_budget and not args.test:
        raise Failure("--within-budget needs --test", code=2)
    cloud, plan = plans.find(args)
    if plans.is_for_cloud(plan):
        body = {
            "backup_job": {"kind": "test" if args.test else "backup"}
            | ({"within_budget": True} if args.within_budget else {})
        }
        id = cloud.post("nova0", f"{plans.CLOUD_PLANS}/{plan['id']}/run", body)["backup_job"]["id"]
        result = plans.wait(lambda: cloud.get("nova0", f"/backup-jobs/{id}")["backup_job"], plans.job_stage, args.json)
        lines, errors = [result["summary"], *result["notes"]], result["errors"]
        lines += [f"warning: {one}" for one in result.get("warnings", ())]
    elif args.test:
        raise Failure("--test applies only to a plan for the whole cloud", code=2)
    else:
        path = f"/backup-plans/{plan['id']}"
        cloud.ask("POST", "nova0", f"{path}/run")
        result = plans.wait(lambda: cloud.get("nova0", path)["backup_plan"], _plan_stage, args.json)
        runs = {one.get("server_id") or one["volume_id"]: one for one in result["last_runs"]}
        errors = [f"{id}: {cloud.qualify_hints(one['error'])}" for id, one in runs.items() if one["error"]]
        lines = [f"{counted(len(runs) - len(errors), 'backup')} stored in {result['stored_in']}"]
        lines += [f"{id} omits {what}" for id, one in runs.items() for what in one["omitted"]]
    return Result(result, *filter(None, lines), *(f"FAILED: {one}" for one in errors), code=1 if errors else 0)


def _plan_stage(plan: dict[str, Any]) -> str:
    return f"backup: {sum(one['running'] for one in plan['last_runs'])} running" if plan["running"] else ""
