"""Show a snapshot of a volume.

Example:
    $ nova0 volume snapshot show before-upgrade
"""

import argparse

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SNAPSHOT", help="snapshot name or ID")
    parser.add_argument("--volume", metavar="VOLUME", help="consider only the snapshots of this volume")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.volumes import volumes

    found = volumes.find_snapshot(Cloud.of(args), args.name, args.volume)
    fields = {key: found[key] for key in ("name", "id", "description", "status")}
    fields |= {"size": f"{found['size']} GiB", "volume": found["volume_id"], "created": found["created_at"]}
    return Result(found, Fields(fields.items()))
