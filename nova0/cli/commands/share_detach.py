"""Take a shared directory or device from a server, or switch off its nesting.

Example:
    $ nova0 share detach media jellyfin --restart
    jellyfin no longer has the share media
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="share name or ID")
    server_names.configure_one(parser)
    parser.add_argument("--restart", action="store_true", help="restart the server if it is running")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/shares/{quote(args.name, safe='')}?restart={str(args.restart).lower()}"
    following.follow(cloud, args, server, ("DELETE", "nova0", path), None)
    return following.result(cloud, args, server, f"no longer has the share {args.name}")
