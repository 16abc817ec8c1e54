"""List recent drains, purges, class creations and image imports.

Example:
    $ nova0 operation list
    ID                                    KIND   SUBJECT  STATUS   PROGRESS
    0b0f4c5e-7d0a-4a53-9a43-1c7d0e6f2b11  drain  lab2     running  web1 2 of 5
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--running", action="store_true", help="omit finished operations")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import workflows
    from nova0.cli.output import show_json, show_table

    cloud = workflows.connect(args)
    found = cloud.get("nova0", "/operations", running=args.running)["operations"]
    if args.json:
        show_json(found)
        return 0
    rows = []
    for one in found:
        progress = f"{one['stage']} {workflows.amount(one)}" if one["status"] == "running" else one["error"] or ""
        rows.append([one["id"], one["kind"], one["subject"], one["status"], progress])
    show_table(["ID", "KIND", "SUBJECT", "STATUS", "PROGRESS"], rows, "no operations")
    return 0
