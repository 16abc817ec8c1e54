"""Back up a volume to the image store. The backup survives the loss of the volume or its host.

Example:
    $ nova0 volume backup data monday
    created backup monday of data: restore it with `nova0 volume restore monday`
"""

import argparse
import time

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID; the volume may be in use")
    parser.add_argument(
        "name", nargs="?", metavar="NAME", help="backup name (default: the volume name plus a timestamp)"
    )
    parser.add_argument("--incremental", action="store_true", help="save only the changes since the last backup")
    parser.add_argument(
        "--snapshot", metavar="SNAPSHOT", help="back up this snapshot instead of the volume's current data"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    volume = nouns.VOLUME.find(cloud, args.volume)
    name = args.name or f"{volumes.name_of(volume)[:200]}-{time.strftime('%Y%m%d-%H%M%S')}"
    wanted = {"volume_id": volume["id"], "name": name, "force": True, "incremental": args.incremental}
    if args.snapshot:
        wanted["snapshot_id"] = nouns.SNAPSHOT.find(cloud, args.snapshot, volume_id=volume["id"])["id"]
    made = volumes.follow(cloud, args, ("POST", "/backups"), {"backup": wanted}, kind="backup")
    return Result(
        made,
        f"created backup {name} of {args.volume}: restore it with `nova0 volume restore {servers.typed(name)}`",
    )
