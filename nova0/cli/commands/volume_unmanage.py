"""Remove a detached iSCSI volume from the cloud, and keep its data on the NAS.

This command requires the admin role.

Example:
    $ nova0 volume unmanage media
    media is no longer a volume; its data remains on the NAS
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="name or ID of a volume in any project")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving
    from nova0.cli.volumes import volumes

    cloud = moving.administrator(args)
    id = nouns.VOLUME.find(cloud, args.volume, all_tenants="true")["id"]
    answer = cloud.ask("POST", volumes.SERVICE, f"/volumes/{id}/action", json={"os-unmanage": None})
    quiet = argparse.Namespace(json=True)  # The status "deleting" would suggest that the data is deleted.
    volumes.outcome(cloud, quiet, answer, id, all_tenants="true")
    return Result({"unmanaged": id}, f"{args.volume} is no longer a volume; its data remains on the NAS")
