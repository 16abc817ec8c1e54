"""Create a snapshot of a volume. An attached volume stays attached.

Example:
    $ nova0 volume snapshot data before-upgrade
    created snapshot before-upgrade of data
"""

import argparse
import time

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID")
    parser.add_argument(
        "name", nargs="?", metavar="NAME", help="snapshot name (default: the volume name plus a timestamp)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    volume = nouns.VOLUME.find(cloud, args.volume)
    name = args.name or f"{volumes.name_of(volume)[:200]}-{time.strftime('%Y%m%d-%H%M%S')}"
    body = {"snapshot": {"volume_id": volume["id"], "name": name}}
    made = volumes.follow(cloud, args, ("POST", "/snapshots"), body, kind="snapshot")
    return Result(made, f"created snapshot {name} of {args.volume}")
