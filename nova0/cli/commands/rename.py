"""Rename a server. Its host name and its DNS name stay the same.

Example:
    $ nova0 rename web shop
    web is renamed to shop
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("name", metavar="NAME", help="new name")
    parser.set_defaults(no_wait=False)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    if args.name != server["name"]:
        servers.refuse_taken(cloud, args.name)
    cloud.ask("PUT", "compute", f"/servers/{server['id']}", json={"server": {"name": args.name}})
    return following.result(cloud, args, server, f"is renamed to {args.name}", name=args.name)
