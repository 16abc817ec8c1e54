"""Migrate a volume and its snapshots to another pool, even while its virtual machine is running.

A container or a Xen guest must be stopped first. This command requires the admin role.

Example:
    $ nova0 volume migrate data lab3@ssd
    data is in lab3@ssd
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="name or ID of a volume in any project")
    parser.add_argument(
        "to", nargs="?", metavar="HOST", help="destination HOST or HOST@POOL (default: chosen by the scheduler)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving
    from nova0.cli.servers import host_dependencies
    from nova0.cli.volumes import migrating

    cloud = moving.administrator(args)
    now = migrating.migrate(cloud, args, nouns.VOLUME.find(cloud, args.volume, all_tenants="true"), args.to)
    host_dependencies.warn(cloud, about=[now["id"]])
    return Result(now, f"{args.volume} is in {migrating.pool_of(now)}")
