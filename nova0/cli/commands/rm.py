"""Delete servers and their disks, and wait for completion.

If a server is not found, the command reports it, deletes the others and exits with code 1. If a backup plan has saved a
deleted server, the command names the newest restore point and the command that brings the server back.

The command asks for confirmation only on a terminal, and only if the option confirm_rm is set, for example with
`export NOVA0_CONFIRM_RM=true`. `nova0 lock` protects a single server.

Example:
    $ nova0 rm first frist
    nova0: no server 'frist': did you mean first? (`nova0 ps` lists them)
    first is deleted
"""

import argparse
from typing import Any

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure(parser)
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation, even if confirm_rm is set")


def run(args: argparse.Namespace) -> Result:
    import sys

    from nova0.cli import asking, terminal
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.servers import acting, restore_points
    from nova0.deprecation import warn_user

    if not args.yes and sys.stdin.isatty() and settings.confirms_rm(args):
        asking.confirm(terminal.cell(f"Delete {', '.join(args.names)} with the data on the disks?"), yes=False)
    cloud, points = Cloud.of(args), {}

    def before_deletion(server: dict[str, Any]) -> None:
        if server.get("locked") and cloud.is_admin:
            warn_user(terminal.cell(f"{server['name']} is locked, but a lock does not restrict an administrator"))
        points[server["id"]] = restore_points.for_deleted(cloud, server)

    outcomes = acting.delete(cloud, args.names, wait=not args.no_wait, before=before_deletion)
    result = acting.tell(outcomes, f"deleting {' '.join(args.names)} ...", args.json)
    for row in result.value:
        # A soft-deleted server still has its newest data, and its outcome says how to restore that.
        point = row["restore_point"] = points.get(row["id"]) if row["said"] in ("is gone", "is being deleted") else None
        if point and not args.json:
            line = f"{row['name']} has the restore point {point['name']} of {point['created_at']}. {point['effect']}:"
            print(f"{terminal.cell(line)}\n  {terminal.cell(point['command'])}", file=sys.stderr)
    return result
