"""Erase all disks of a bare-metal node that has no server.

Use this command for a newly enrolled machine that holds old data, or to release a node from quarantine. The wipe runs
in the background, and the node is available when it has succeeded.

Example:
    $ sudo nova0 node wipe rack1-01 --yes
    node rack1-01 is wiping: see `nova0 node list`
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the node")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cluster import nodes

    confirm(f"erase all disks of node {args.name}?", args.yes)
    node = nodes.call(args, "wipe_node", name=args.name)
    return Result(node, f"node {args.name} is {node['state']}: see `nova0 node list`")
