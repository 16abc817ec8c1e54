"""List the backup plans with their last result, and the servers that no plan protects.

An administrator also sees the plans for the whole cloud. `nova0 backup-plan show` has the details of a plan, and
`nova0 backup-plan restore` returns a server to a backup of its own plan.

If OS_CLOUD is not set, the `nova0-admin` credentials are used for those plans and for --all when this machine has them.

Example:
    $ nova0 backup-plan
    PLAN      TARGET    PERIOD  KEEP  LAST
    3f2a9c1e  tag prod  daily   7     2026-12-25T03:00:12Z
"""

import argparse
from typing import Any

from nova0.cli import nouns
from nova0.cli.output import Result, show_table

JSON = True
MAX_NAMES = 20


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help="show the plans of all projects (admin only)")


def run(args: argparse.Namespace) -> Result:
    import sys
    from contextlib import suppress

    from nova0.cli import terminal
    from nova0.cli.backups import plans
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    cloud = workflows.connect(args) if args.all else Cloud.of(args)
    own, whole = cloud.get("nova0", "/backup-plans", all_projects=args.all)["backup_plans"], plans.of_cloud(args)[1]

    def print_text() -> None:
        if own or whole:
            rows = [*(_cloud_row(plan, args.all) for plan in whole), *_project_rows(cloud, own, args.all)]
            columns = ["PLAN", *(["PROJECT"] if args.all else []), "TARGET", "PERIOD", "KEEP", "LAST", "ERROR"]
            show_table(columns, rows, below="ERROR")
        else:
            print("no backup plans: create one with `nova0 backup-plan add SERVER`, or with `--all --to DESTINATION`")
        with suppress(Failure):  # The controller may be of an earlier release.
            found = cloud.get("nova0", "/unprotected-servers", all_projects=args.all)["servers"]
            prefixes = {id: f"{name}/" for id, name in nouns.project_names(cloud).items()} if args.all else {}
            if bare := [prefixes.get(one["project_id"], "") + one["name"] for one in found]:
                more = f" and {len(bare) - MAX_NAMES} more" * (len(bare) > MAX_NAMES)
                print(terminal.cell(f"no plan protects {', '.join(bare[:MAX_NAMES])}{more}"), file=sys.stderr)

    return Result(own + whole, print_text)


def _cloud_row(plan: dict[str, Any], with_project: bool) -> list[Any]:
    jobs = {"": plan["last_backup"], "the last test failed: ": plan["last_test"]}
    errors = [prefix + job["errors"][0] for prefix, job in jobs.items() if job and job["errors"]]
    return [
        plan["id"][:8],
        *(["-"] if with_project else []),
        f"the cloud to {plan['destination']}",
        plan["period"],
        "/".join(str(plan[f"keep_{one}"]) for one in ("last", "daily", "weekly", "monthly")),
        plan["last_backup"]["finished_at"] if plan["last_backup"] else "not yet",
        "paused until `nova0 store accept`" if plan["paused"] else "; ".join(errors),
    ]


def _project_rows(cloud: Any, plans: list[dict[str, Any]], with_project: bool) -> list[list[Any]]:
    scope = {"all_tenants": "true"} if with_project else {}
    names = {server["id"]: server["name"] for server in cloud.pages("compute", "/servers", "servers", **scope)}
    names |= {
        one["id"]: f"volume {one['name'] or one['id']}"
        for one in cloud.pages("block-storage", "/volumes", "volumes", **scope)
    }
    if with_project:
        names |= nouns.project_names(cloud)

    def named(one: dict[str, Any]) -> str:
        id = one.get("server_id") or one["volume_id"]
        return str(names.get(id, id))

    return [
        [
            plan["id"][:8],
            *([names.get(plan["project_id"], plan["project_id"])] if with_project else []),
            f"tag {plan['tag']}" if plan["tag"] else named(plan),
            plan["period"],
            plan["rotation"],
            max((run["time"] for run in plan["last_runs"]), default="not yet"),
            "; ".join(
                f"{named(run)}: {cloud.qualify_hints(run['error'])}" for run in plan["last_runs"] if run["error"]
            ),
        ]
        for plan in plans
    ]
