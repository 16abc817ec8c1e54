"""List the add-ons and their status.

Example:
    $ nova0 addon list
    NAME  VERSION  STATUS   DETAIL
    heat  27.0.1   running  3 stacks
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.classes.members import administrator
    from nova0.cli.cluster import addons
    from nova0.cli.output import counted, show_json, show_table

    found = addons.listed(administrator(args, "add-ons"))
    if args.json:
        show_json(found)
    else:
        rows = [
            [one["name"], one["version"], one["status"], one["error"] or counted(one["stacks"], "stack")]
            for one in found
        ]
        show_table(["NAME", "VERSION", "STATUS", "DETAIL"], rows, "no add-ons")
    return 0
