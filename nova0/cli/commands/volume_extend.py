"""Increase a volume's size. Resize its file system in the guest afterwards.

Example:
    $ nova0 volume extend data 40
    data is extended to 40 GiB
"""

import argparse

from nova0.cli import nouns, terminal
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID")
    parser.add_argument("size", type=int, metavar="GIB", help="new size in GiB")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    path = f"/volumes/{(id := nouns.VOLUME.find(cloud, args.volume)['id'])}"
    answer = cloud.ask("POST", volumes.SERVICE, f"{path}/action", json={"os-extend": {"new_size": args.size}})
    try:
        now = volumes.outcome(cloud, args, answer, id)
    except Failure as failure:
        now = cloud.get(volumes.SERVICE, path)["volume"]
        if (now["status"], now["size"]) != ("in-use", args.size):
            raise
        terminal.complain(failure.message.rpartition("extend volume: ")[2])  # Only a guest lacks the new size.
    return Result(now, f"{args.volume} is extended to {args.size} GiB")
