"""Stop an add-on, and delete its data, accounts and installation.

The command refuses to disable Heat while it has stacks, and Ceph while it has volumes.

Example:
    $ sudo nova0 addon disable heat
    Heat is disabled, and removed from this machine
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat", "ceph"], help="name of the add-on: heat or ceph")
    parser.add_argument(
        "--abandon-stacks", action="store_true", help="delete the records of all stacks, but keep their resources"
    )
    parser.add_argument("--force", action="store_true", help="for ceph: skip the hosts that are unreachable")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import addons, ceph

    if args.name == "ceph":
        addons.refuse_options(args, "abandon_stacks")
        return ceph.disable(args)
    addons.refuse_options(args, "force")
    return addons.run(addons.disable, args)
