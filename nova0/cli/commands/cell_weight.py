"""Set the weight offset of a cell, which makes the scheduler prefer or avoid it.

Free memory adds up to 10 to the weight of a cell, so a cell with an offset above 10 is filled first. This command
requires the admin role.

Example:
    $ nova0 cell weight east 20
    east has the weight offset 20
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")
    parser.add_argument(
        "offset", type=number.real(-1_000_000, 1_000_000), metavar="OFFSET", help="weight offset (initially 0)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cells.update(args, weight_offset=args.offset)
    return Result(
        {"name": args.name, "weight_offset": args.offset}, f"{args.name} has the weight offset {args.offset:g}"
    )
