"""List scheduled backups of servers and volumes, with their last result.

Server backups are images: list them with `nova0 image list` and restore one with `nova0 rebuild SERVER IMAGE`. For
volumes, see `nova0 volume list --snapshots` or `nova0 volume backups`.

If OS_CLOUD is not set, --all uses the `nova0-admin` credentials when this machine has them.

Example:
    $ nova0 backup-plan
    PLAN      TARGET    PERIOD  KEEP  LAST
    3f2a9c1e  tag prod  daily   7     2026-12-25T03:00:12Z
"""

import argparse
from typing import Any

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help="show the plans of all projects (admin only)")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json, show_table

    cloud = workflows.connect(args) if args.all else Cloud.of(args)
    plans = cloud.get("nova0", "/backup-plans", all_projects=args.all)["backup_plans"]
    if args.json:
        show_json(plans)
    elif not plans:
        print("no backup plans: create one with `nova0 backup-plan add SERVER`")
    else:
        scope = {"all_tenants": "true"} if args.all else {}
        names = {server["id"]: server["name"] for server in cloud.pages("compute", "/servers", "servers", **scope)}
        names |= {
            one["id"]: f"volume {one['name'] or one['id']}"
            for one in cloud.pages("block-storage", "/volumes", "volumes", **scope)
        }
        if args.all:
            names |= {one["id"]: one["name"] for one in cloud.get("identity", "/projects")["projects"]}

        def named(one: dict[str, Any]) -> str:
            id = one.get("server_id") or one["volume_id"]
            return str(names.get(id, id))

        rows = [
            [
                plan["id"][:8],
                *([names.get(plan["project_id"], plan["project_id"])] if args.all else []),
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
        columns = ["PLAN", *(["PROJECT"] if args.all else []), "TARGET", "PERIOD", "KEEP", "LAST", "ERROR"]
        show_table(columns, rows, below="ERROR")
    return 0
