"""Place new servers in a disabled cell again. This command requires the admin role.

Example:
    $ nova0 cell enable east
    east gets new servers again
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import cells
    from nova0.cli.output import show_result

    cells.update(args, enabled=True)
    show_result(args, {"name": args.name, "enabled": True}, f"{args.name} gets new servers again")
    return 0
