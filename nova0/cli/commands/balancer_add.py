"""Add servers to all pools of a load balancer.

Example:
    $ nova0 balancer add web web3
    web at 192.168.1.202 forwards 80/tcp to 3 servers
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="BALANCER", help="load balancer name or ID")
    parser.add_argument("servers", nargs="+", metavar="SERVER", help="server names or IDs")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    path = f"/overviews/{balancers.find(cloud, args.name)['id']}"
    return balancers.change(cloud, args, "PUT", path, add=balancers.server_ids(cloud, args.servers))
