"""Show a project's resource usage: server and vCPU hours, and GiB-hours of volumes, snapshots and backups.

Deleted resources count for the time that they existed. Dates are in UTC.

Example:
    $ nova0 usage --since 2026-12-01
    PROJECT  SERVER-H  VCPU-H  VOLUME-GIB-H  SNAPSHOT-GIB-H  BACKUP-GIB-H
    demo     612.0     1224.0  12240.0       480.0           960.0
"""

import argparse
import datetime

from nova0.cli.output import Result, show_table

JSON = True
_COLUMNS = {
    "server_hours": "SERVER-H",
    "vcpu_hours": "VCPU-H",
    "volume_gib_hours": "VOLUME-GIB-H",
    "snapshot_gib_hours": "SNAPSHOT-GIB-H",
    "backup_gib_hours": "BACKUP-GIB-H",
}


def day(text: str) -> datetime.date:
    try:
        return datetime.date.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a date such as 2026-12-01") from None


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--since", type=day, metavar="DAY", help="start date, inclusive (default: the first of this month)"
    )
    parser.add_argument("--before", type=day, metavar="DAY", help="end date, exclusive (default: up to now)")
    parser.add_argument("--all", action="store_true", help="show all projects (admin only)")


def run(args: argparse.Namespace) -> Result:
    from collections import defaultdict
    from typing import Any

    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args, "nova0-admin" if args.all else None)
    now = datetime.datetime.now(datetime.UTC).replace(tzinfo=None)
    end = min(now, datetime.datetime.combine(args.before, datetime.time())) if args.before else now
    span = {"start": f"{args.since or now.date().replace(day=1)}T00:00:00", "end": end.isoformat()}
    used: dict[str, dict[str, Any]] = defaultdict(lambda: dict.fromkeys(_COLUMNS, 0.0))
    for one in cloud.get("nova0", "/volume-usage", all_projects=args.all, **span)["volume_usages"]:
        used[one["project_id"]] |= one
    whole = {"OpenStack-API-Version": "compute 2.39"}  # the last that has one page
    path = "/os-simple-tenant-usage" + ("" if args.all else f"/{cloud.project_id}")
    answer = cloud.ask("GET", "compute", path, params=span, headers=whole).json()
    for one in filter(None, answer["tenant_usages"] if args.all else [answer["tenant_usage"]]):
        used[one["tenant_id"]] |= {"server_hours": one["total_hours"], "vcpu_hours": one["total_vcpus_usage"]}

    def print_text() -> None:
        projects = cloud.get("identity", "/projects" if args.all else "/auth/projects")["projects"]
        names = {one["id"]: one["name"] for one in projects}
        rows = sorted([names.get(id, id), *(f"{one[key]:.1f}" for key in _COLUMNS)] for id, one in used.items())
        show_table(["PROJECT", *_COLUMNS.values()], rows, empty="no usage in this period")

    return Result([one | {"project_id": id} for id, one in used.items()], print_text)
