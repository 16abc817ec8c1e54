"""Show the version and the status of an add-on.

Example:
    $ nova0 addon show heat
"""

import argparse

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat", "ceph"], help="name of the add-on: heat or ceph")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.classes.members import administrator
    from nova0.cli.cluster import addons, ceph

    if args.name == "ceph":
        return ceph.show(args)
    [found] = (one for one in addons.listed(administrator(args, "add-ons")) if one["name"] == args.name)
    return Result(found, Fields([(key, str(found[key])) for key in ("name", "version", "status", "error", "stacks")]))
