"""Set the weight offset of a cell, which makes the scheduler prefer or avoid it.

Free memory adds up to 10 to the weight of a cell, so a cell with an offset above 10 is filled first. This command
requires the admin role.

Example:
    $ nova0 cell weight east 20
    east has the weight offset 20
"""

import argparse

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")
    parser.add_argument(
        "offset", type=number.real(-1_000_000, 1_000_000), metavar="OFFSET", help="weight offset (initially 0)"
    )


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import cells
    from nova0.cli.output import show_result

    cells.update(args, weight_offset=args.offset)
    show_result(
        args, {"name": args.name, "weight_offset": args.offset}, f"{args.name} has the weight offset {args.offset:g}"
    )
    return 0
