"""Restore a shelved server with its disk and addresses.

With --zone, the server moves to that availability zone. If the zone is a cell, or the server is in one, it gets new
addresses at its new site.

Example:
    $ nova0 unshelve web1
    web1 is unshelved
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("--zone", help="availability zone or cell to move the server to")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import host_dependencies, servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    following.run(cloud, args, server, "unshelve", {"availability_zone": args.zone} if args.zone else None)
    host_dependencies.warn(cloud, server["id"], is_moving=args.no_wait)
    return following.result(cloud, args, server, "is unshelved")
