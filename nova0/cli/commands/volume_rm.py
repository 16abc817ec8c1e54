"""Permanently delete volumes and their data.

If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 volume rm spare
    Permanently delete spare? [y/N] y
    spare is deleted
"""

import argparse
from functools import partial

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="VOLUME", help="volume names or IDs")
    parser.add_argument("--cascade", action="store_true", help="also delete their snapshots")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.deleting import delete_named
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    return delete_named(
        args,
        partial(nouns.VOLUME.find, cloud),
        lambda id: volumes.follow(cloud, args, ("DELETE", f"/volumes/{id}?cascade={args.cascade}"), None, id),
        "Permanently delete {names} and all snapshots?" if args.cascade else "Permanently delete {names}?",
    )
