"""Revert a volume that is not in use to its latest snapshot. Data written since the snapshot is lost.

Example:
    $ nova0 volume revert data
    Discard all changes to data since before-upgrade? [y/N] y
    data is reverted to before-upgrade
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    volume = nouns.VOLUME.find(cloud, args.volume)
    id = volume["id"]
    newest = cloud.get(volumes.SERVICE, "/snapshots", volume_id=id, limit=1)["snapshots"]
    if not newest:
        raise Failure(f"{args.volume} has no snapshot: `nova0 volume snapshot VOLUME` takes one")
    name, body = volumes.name_of(newest[0]), {"revert": {"snapshot_id": newest[0]["id"]}}
    if volume["size"] != newest[0]["size"]:
        body["revert"]["nova0:keep_size"] = True
    confirm(f"Discard all changes to {args.volume} since {name}?", args.yes)
    now = volumes.follow(cloud, args, ("POST", f"/volumes/{id}/action"), body, id)
    return Result(now, f"{args.volume} is reverted to {name}")
