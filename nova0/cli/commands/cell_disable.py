"""Stop placing new servers in a cell. Its servers can still be managed. This command requires the admin role.

Example:
    $ nova0 cell disable east
    east gets no new servers
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cells.update(args, enabled=False)
    return Result({"name": args.name, "enabled": False}, f"{args.name} gets no new servers")
