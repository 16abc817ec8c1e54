"""List the project's volume backups, newest first, or delete one.

Example:
    $ nova0 volume backups
    NAME     STATUS     SIZE    KIND         VOLUME  AGE
    tuesday  available  20 GiB  incremental  data    3 h
    monday   available  20 GiB  full         data    1 d
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, age, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group()
    which.add_argument("volume", nargs="?", metavar="VOLUME", help="list only the backups of this volume")
    which.add_argument("--rm", metavar="BACKUP", help="delete this backup")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import host_view
    from nova0.cli.volumes.volumes import SERVICE, name_of

    cloud = Cloud.of(args)
    if args.rm:
        id = nouns.BACKUP.find(cloud, args.rm)["id"]
        confirm(f"Delete the backup {args.rm}?", args.yes)
        cloud.delete(SERVICE, f"/backups/{id}")
        return Result({"id": id, "status": "deleted"}, f"backup {args.rm} is deleted")
    only = {"volume_id": nouns.VOLUME.find(cloud, args.volume)["id"]} if args.volume else {}
    found = list(cloud.pages(SERVICE, "/backups/detail", "backups", **only))

    def print_text() -> None:
        names = {one["id"]: name_of(one) for one in cloud.pages(SERVICE, "/volumes", "volumes")}
        rows = [
            [
                name_of(one),
                one["status"],
                f"{one['size']} GiB",
                "incremental" if one["is_incremental"] else "full",
                names.get(one["volume_id"], "(gone)"),
                age(host_view.age_s(one["created_at"].partition(".")[0] + "Z")),
            ]
            for one in found
        ]
        columns = ["NAME", "STATUS", "SIZE", "KIND", "VOLUME", "AGE"]
        show_table(columns, rows, empty="no backups: create one with `nova0 volume backup VOLUME`")

    return Result(found, print_text)
