"""Restore a backup to a new volume, or to an existing volume that is not in use.

Example:
    $ nova0 volume restore monday data-of-monday
    restored backup monday to data-of-monday
    $ nova0 volume restore monday --over data
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("backup", metavar="BACKUP", help="backup name or ID")
    where = parser.add_mutually_exclusive_group()
    where.add_argument("name", nargs="?", metavar="NAME", help="name of the new volume (default: the backup name)")
    where.add_argument("--over", metavar="VOLUME", help="overwrite this volume; its current data is lost")
    parser.add_argument("--type", metavar="TYPE", help="type of the new volume (default: the original volume's type)")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.volumes import volumes

    if args.over and args.type:
        raise Failure("--type applies only to a new volume and cannot be combined with --over", code=2)
    cloud = Cloud.of(args)
    listed = list(cloud.pages(volumes.SERVICE, "/backups/detail", "backups"))
    usable = [one for one in listed if one["name"] == args.backup and one["status"] != "error"]
    backup = nouns.chosen(usable or listed, args.backup, "backup")  # A failed attempt may have the same name.
    name = args.over or args.name or volumes.name_of(backup)
    if args.over:
        id = nouns.VOLUME.find(cloud, args.over)["id"]
        confirm(f"Overwrite all data on {args.over}?", args.yes)
        now = volumes.follow(
            cloud, args, ("POST", f"/backups/{backup['id']}/restore"), {"restore": {"volume_id": id}}, id
        )
    else:
        volumes.refuse_taken(cloud, name)
        wanted = {"name": name, "backup_id": backup["id"], "volume_type": args.type}
        now = volumes.follow(cloud, args, ("POST", "/volumes"), {"volume": wanted})
    return Result(now, f"restored backup {args.backup} to {name}")
