"""Create a private network with DHCP.

Example:
    $ nova0 network add backend
    created the network backend (10.81.0.0/24): use it with `nova0 launch --network backend`
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new network")
    parser.add_argument(
        "cidr", nargs="?", type=number.ipv4_subnet, metavar="SUBNET", help="IPv4 subnet (default: an unused one)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import networks, seed
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    if any(one["name"] == args.name for one in cloud.pages("network", "/networks", "networks")):
        raise Failure(f"a network named {args.name!r} already exists: choose another name")
    network = networks.create(cloud, args.name, args.cidr or seed.unused_range(cloud))
    usage = f"nova0 launch --network {servers.typed(args.name)}"
    return Result(network, f"created the network {args.name} ({network['cidrs'][0]}): use it with `{usage}`")
