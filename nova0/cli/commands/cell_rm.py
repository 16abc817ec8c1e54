"""Remove a cell from this cloud. The cell keeps working on its own.

A cell that has servers of this cloud's projects is removed only with --force. This command requires the admin role.

Example:
    $ nova0 cell rm east
    removed the cell east
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell")
    parser.add_argument("--force", action="store_true", help="forget its servers here, and leave them running there")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cloud = cells.administrator(args)
    cloud.ask("DELETE", "nova0", cells.path_of(args.name), params={"force": str(args.force).lower()})
    cells.write_regions(cloud)
    return Result({"removed": [args.name]}, f"removed the cell {args.name}")
