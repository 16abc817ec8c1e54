"""Show a server's CD drive, insert or eject an ISO image, or set the boot order.

Inserting and ejecting take effect immediately. The boot order applies from the next start or `nova0 restart --hard`. A
server that was not created from an ISO must be stopped to have a drive added.

Example:
    $ nova0 cdrom web1 --insert debian-12 --boot cdrom
    web1 has debian-12 in its CD drive; boot order: cdrom, hd (from its next start or hard restart)
    $ nova0 cdrom web1 --eject
    web1 has no CD; boot order: cdrom, hd
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    medium = parser.add_mutually_exclusive_group()
    medium.add_argument("--insert", metavar="IMAGE", help="name or ID of an ISO image to insert")
    medium.add_argument("--eject", action="store_true", help="eject the CD")
    parser.add_argument("--boot", choices=("cdrom", "hd"), help="first boot device; the other device is tried second")


def run(args: argparse.Namespace) -> Result:
    from typing import Any

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/cdrom"
    wanted: dict[str, Any] = {"image_id": None} if args.eject else {}
    if args.insert:
        wanted["image_id"] = nouns.IMAGE.find(cloud, args.insert)["id"]
    if args.boot:
        wanted["boot_order"] = ["cdrom", "hd"] if args.boot == "cdrom" else ["hd", "cdrom"]
    if wanted:
        following.follow(cloud, args, server, ("PUT", "nova0", path), {"cdrom": wanted})
    else:
        args.no_wait = False  # nothing was begun
    cdrom = cloud.get("nova0", path)["cdrom"]
    has = "no CD"
    if image_id := cdrom["image_id"]:
        names = [image["name"] for image in cloud.pages("image", "/images", "images", id=image_id)]
        has = f"{next(filter(None, names), image_id)} in its CD drive"
    when = " (from its next start or hard restart)" if args.boot else ""
    return following.result(
        cloud, args, server, f"has {has}; boot order: {', '.join(cdrom['boot_order'])}{when}", **cdrom
    )
