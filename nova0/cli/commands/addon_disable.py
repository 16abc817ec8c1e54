"""Stop an add-on, and delete its data, accounts and installation.

The command refuses to disable Heat while it has stacks.

Example:
    $ sudo nova0 addon disable heat
    Heat is disabled, and removed from this machine
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat"], help="name of the add-on: heat")
    parser.add_argument(
        "--abandon-stacks", action="store_true", help="delete the records of all stacks, but keep their resources"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import addons

    return addons.run(addons.disable, args)
