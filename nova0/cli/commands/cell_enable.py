"""Place new servers in a disabled cell again. This command requires the admin role.

Example:
    $ nova0 cell enable east
    east gets new servers again
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cells.update(args, enabled=True)
    return Result({"name": args.name, "enabled": True}, f"{args.name} gets new servers again")
