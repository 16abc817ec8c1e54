"""List recent drains, purges, class creations and image imports.

Example:
    $ nova0 operation list
    ID                                    KIND   SUBJECT  STATUS   PROGRESS
    0b0f4c5e-7d0a-4a53-9a43-1c7d0e6f2b11  drain  lab2     running  web1 2 of 5
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--running", action="store_true", help="omit finished operations")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    found = cloud.get("nova0", "/operations", running=args.running)["operations"]
    rows = []
    for one in found:
        progress = f"{one['stage']} {workflows.amount(one)}" if one["status"] == "running" else one["error"] or ""
        rows.append([one["id"], one["kind"], one["subject"], one["status"], progress])
    return Result(found, Rows(["ID", "KIND", "SUBJECT", "STATUS", "PROGRESS"], rows, "no operations"))
