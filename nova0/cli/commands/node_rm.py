"""Remove a bare-metal node from this machine's agent, and delete its stored credentials.

The machine itself is not touched. With --force, a server on it keeps running and its disks are not wiped.

Example:
    $ sudo nova0 node rm rack1-01
    node rack1-01 was removed
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the node")
    parser.add_argument("--force", action="store_true", help="also remove an active, wiping or quarantined node")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import nodes

    nodes.call(args, "remove_node", name=args.name, force=args.force)
    return Result({"removed": [args.name]}, f"node {args.name} was removed")
