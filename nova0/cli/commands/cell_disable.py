"""Stop placing new servers in a cell. Its servers can still be managed. This command requires the admin role.

Example:
    $ nova0 cell disable east
    east gets no new servers
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import cells
    from nova0.cli.output import say

    cells.update(args, enabled=False)
    say(f"{args.name} gets no new servers")
    return 0
