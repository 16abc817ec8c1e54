"""List recent drains, purges, class creations and image imports, or with --all everything that has happened.

With --all, the command shows the activity log: each change by a person and each unattended run, newest first, with its
time in UTC, its actor and its result. A member sees the records of the project. See docs/how-to/activity.md.

Example:
    $ nova0 operation list
    ID                                    KIND   SUBJECT  STATUS   PROGRESS
    0b0f4c5e-7d0a-4a53-9a43-1c7d0e6f2b11  drain  lab2     running  web1 2 of 5
    $ nova0 operation list --all --limit 2
    TIME                 ACTION         SUBJECT  PROJECT  ACTOR                RESULT  DETAIL
    2027-01-04 03:00:12  server.backup  web1     demo     nova0 (backup-plan)  done
    2027-01-03 18:41:55  host.fence     lab3              admin                done
"""

import argparse
from typing import Any

from nova0.cli import number
from nova0.cli.output import Result, Rows

JSON = True
PAGE = 1000


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--running", action="store_true", help="omit finished operations")
    parser.add_argument("--all", action="store_true", help="show every change and unattended run, with its actor")
    parser.add_argument("--limit", type=number.whole(1), metavar="N", help="records to show with --all (default: 50)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows
    from nova0.cli.failure import Failure

    if args.limit and not args.all:
        raise Failure("--limit applies only to --all", code=2)
    cloud = workflows.connect(args)
    if args.all:
        return _activity(cloud, args.running, args.limit or 50)
    found = cloud.get("nova0", "/operations", running=args.running)["operations"]
    rows = []
    for one in found:
        progress = f"{one['stage']} {workflows.amount(one)}" if one["status"] == "running" else one["error"] or ""
        rows.append([one["id"], one["kind"], one["subject"], one["status"], progress])
    return Result(found, Rows(["ID", "KIND", "SUBJECT", "STATUS", "PROGRESS"], rows, "no operations"))


def _activity(cloud: Any, running: bool, limit: int) -> Result:
    found: list[dict[str, Any]] = []
    while len(found) < limit:
        marker = {"marker": found[-1]["id"]} if found else {}
        page = cloud.get("nova0", "/activity", running=running, limit=min(limit - len(found), PAGE), **marker)
        found += page["activity"]
        if len(page["activity"]) < PAGE:
            break
    columns = ["TIME", "ACTION", "SUBJECT", "PROJECT", "ACTOR", "RESULT", "DETAIL"]
    return Result(found, Rows(columns, [_cells(one) for one in found], "no activity", ["PROJECT"], below="DETAIL"))


def _cells(record: dict[str, Any]) -> list[str]:
    unnamed = "nova0" if record["actor_kind"] == "system" else "an administrator"
    actor = (record["actor"] or record["user_id"] or unnamed) + (f" ({record['cause']})" if record["cause"] else "")
    time, subject = record["started_at"].replace("T", " ").rstrip("Z"), record["subject"] or record["subject_id"]
    return [time, record["action"], subject, record["project"], actor, record["result"], record["detail"]]
