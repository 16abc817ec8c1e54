"""Remove servers from all pools of a load balancer. The servers keep running.

Example:
    $ nova0 balancer remove web web1
    web at 192.168.1.202 forwards 80/tcp to 2 servers
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="BALANCER", help="load balancer name or ID")
    parser.add_argument("members", nargs="+", metavar="SERVER", help="names, IDs or addresses of servers or members")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    balancer, ids = balancers.find(cloud, args.name), set()
    for name in args.members:
        aliases = {name, *(one["id"] for one in servers.called(cloud, name))} - {""}
        found = [
            one for one in balancer["members"] if aliases & {one["id"], one["name"], one["address"], one["server_id"]}
        ]
        if not found:
            raise Failure(f"{args.name} has no member {name!r}: see `nova0 balancer show {servers.typed(args.name)}`")
        if len({one["server_id"] or one["address"] for one in found}) > 1:
            raise Failure(f"several members of {args.name} are named {name!r}: use the address")
        ids |= {one["server_id"] or one["id"] for one in found}
    return balancers.change(cloud, args, "PUT", f"/overviews/{balancer['id']}", remove=sorted(ids))
