"""List the add-ons and their status.

Example:
    $ nova0 addon list
    NAME  VERSION  STATUS   DETAIL
    heat  27.0.1   running  3 stacks
    ceph  -        running  see `nova0 ceph status`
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
    details = {"heat": counted(found[0]["stacks"], "stack"), "ceph": "see `nova0 ceph status`"}
    rows = [[one["name"], one["version"] or "-", one["status"], one["error"] or details[one["name"]]] for one in found]
    return Result(found, Rows(["NAME", "VERSION", "STATUS", "DETAIL"], rows, "no add-ons"))
