"""Move a volume with its snapshots to another pool, also while its server runs. For an administrator.

Example:
    $ nova0 volume migrate data lab3@ssd
    data is in lab3@ssd
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="its name or id, in any project")
    parser.add_argument("to", nargs="?", metavar="HOST", help="or HOST@POOL; without it the scheduler chooses")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.operations import moving
    from nova0.cli.volumes import migrating, volumes

    cloud = moving.administrator(args)
    now = migrating.migrate(cloud, args, volumes.find(cloud, args.volume, all_tenants="true"), args.to)
    return volumes.tell(args, now, f"{args.volume} is in {migrating.pool_of(now)}")
