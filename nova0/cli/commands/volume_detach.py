"""Detach a volume from a server.

Unmount the volume in the guest first, or unwritten data will be lost.

Example:
    $ nova0 volume detach data
    web1 no longer has data attached
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="volume name or ID")
    parser.add_argument(
        "server",
        nargs="?",
        metavar="SERVER",
        help="server name or ID; required if the volume is attached to several servers",
    )
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import servers
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    volume = nouns.VOLUME.find(cloud, args.volume)
    name, ids = volumes.name_of(volume), [one["server_id"] for one in volume["attachments"] if one["server_id"]]
    if not args.server and len(ids) != 1:
        raise Failure(
            f"{name} is attached to {', '.join(ids)}: specify one server"
            if ids
            else f"{name} is not attached to a server"
        )
    server = servers.find(cloud, args.server or ids[0])
    call = ("DELETE", "compute", f"/servers/{server['id']}/os-volume_attachments/{volume['id']}")
    following.follow(cloud, args, server, call, None, last_step="finish")
    return following.result(cloud, args, server, f"no longer has {name} attached", volume_id=volume["id"])
