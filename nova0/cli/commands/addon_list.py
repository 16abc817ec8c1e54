"""List the add-ons and their status.

Example:
    $ nova0 addon list
    NAME  VERSION  STATUS   DETAIL
    heat  27.0.1   running  3 stacks
"""

import argparse

from nova0.cli.output import Result, Rows, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.classes.members import administrator
    from nova0.cli.cluster import addons

    found = addons.listed(administrator(args, "add-ons"))
    rows = [
        [one["name"], one["version"], one["status"], one["error"] or counted(one["stacks"], "stack")] for one in found
    ]
    return Result(found, Rows(["NAME", "VERSION", "STATUS", "DETAIL"], rows, "no add-ons"))
