"""Show the version and the status of an add-on.

Example:
    $ nova0 addon show heat
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat"], help="name of the add-on: heat")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.classes.members import administrator
    from nova0.cli.cluster import addons
    from nova0.cli.output import show_details

    [found] = (one for one in addons.listed(administrator(args, "add-ons")) if one["name"] == args.name)
    show_details(args, found, [(key, str(found[key])) for key in ("name", "version", "status", "error", "stacks")])
    return 0
