"""Increase a volume's size. Resize its file system in the guest afterwards.

Example:
    $ nova0 volume extend data 40
    data is extended to 40 GiB
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID")
    parser.add_argument("size", type=int, metavar="GIB", help="new size in GiB")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    id = nouns.VOLUME.find(cloud, args.volume)["id"]
    now = volumes.follow(cloud, args, ("POST", f"/volumes/{id}/action"), {"os-extend": {"new_size": args.size}}, id)
    return Result(now, f"{args.volume} is extended to {args.size} GiB")
