"""Return a server and its volumes to a backup that a plan has made.

The server keeps its ID, size, addresses, rules and user data. A running server is restarted. If its root disk is not a
volume, its ephemeral disks are erased, as in a rebuild. To restore only that disk, use --no-volumes.

The list also has the backups of the whole cloud, from which only an administrator can restore. Such a backup is the
default only if the server has no other.

Example:
    $ nova0 backup-plan restore web --list
    $ nova0 backup-plan restore web web-daily-2026-12-25 --yes
    web is back at backup web-daily-2026-12-25, with 1 volume
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, Rows, counted
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("backup", nargs="?", metavar="BACKUP", help="backup name or ID (default: the newest)")
    parser.add_argument("--list", action="store_true", help="list the server's backups instead of restoring one")
    parser.add_argument(
        "--no-volumes", action="store_true", help="keep the current data of volumes other than the root"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import asking
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import restore_points, servers, snapshots

    if args.list and (args.backup or args.no_volumes):
        raise Failure("--list cannot be combined with BACKUP or --no-volumes", code=2)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/plan-backups"
    points = restore_points.of_server(cloud, server["id"])
    backups = [one for one in points if one["source"] == "project"]
    whole = [one for one in points if one["source"] == "cloud"]
    if args.list:
        backups += whole
        rows = [
            [one["id"], one["name"], one["created_at"], one["status"], len(one["volumes"]), one["stored_in"]]
            for one in backups
        ]
        return Result(backups, Rows(["ID", "NAME", "CREATED", "STATUS", "VOLUMES", "STORED IN"], rows))
    named = [one for one in whole if args.backup in (one["id"], one["name"])]
    if point := next(iter(named if args.backup else [] if backups else whole), None):
        return restore_points.restore(args, server, point)
    if args.backup:
        backup = nouns.chosen(backups, args.backup, "backup")
    elif available := [one for one in backups if one["status"] == "available"]:
        backup = available[0]
    else:
        raise Failure(f"no plan has completed a backup of {server['name']}: see `nova0 backup-plan list`")
    volumes = [] if args.no_volumes else [one["volume_id"] for one in backup["volumes"]]
    omitted = [] if args.no_volumes else snapshots.omitted_volumes(server, volumes)
    what = server["name"] + (f" and {counted(len(volumes), 'volume')}" if volumes else "")
    lacks = f"the backup does not include {counted(len(omitted), 'attached volume')}"
    asking.confirm(
        f"Return {what} to backup {backup['name']} of {backup['created_at']}? Newer data is lost"
        + (", and ephemeral disks are erased" if backup["image_id"] else "")
        + (f"; {lacks}." if omitted else "."),
        args.yes,
    )
    call = "POST", "nova0", f"{path}/{backup['id']}/restore"
    following.follow(cloud, args, server, call, {"volumes": not args.no_volumes})
    outcome = f"is back at backup {backup['name']}" + (f", with {counted(len(volumes), 'volume')}" if volumes else "")
    outcome += f"\n{lacks}, whose data is unchanged" if omitted else ""
    return following.result(cloud, args, server, outcome, backup=backup["id"], omitted_volumes=omitted)
