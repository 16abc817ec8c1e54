"""Delete snapshots of volumes. If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 volume snapshot rm before-upgrade --yes
    before-upgrade is deleted
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="SNAPSHOT", help="snapshot names or IDs")
    parser.add_argument("--volume", metavar="VOLUME", help="consider only the snapshots of this volume")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.deleting import delete_named
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    return delete_named(
        args,
        lambda name: volumes.find_snapshot(cloud, name, args.volume),
        lambda id: volumes.follow(cloud, args, ("DELETE", f"/snapshots/{id}"), None, id, kind="snapshot"),
    )
