"""Stop placing new servers in a cell. Its servers can still be managed. This command requires the admin role.

Example:
    $ nova0 cell disable east
    east gets no new servers
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import cells
    from nova0.cli.output import show_result

    cells.update(args, enabled=False)
    show_result(args, {"name": args.name, "enabled": False}, f"{args.name} gets no new servers")
    return 0
