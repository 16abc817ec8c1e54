"""Install an add-on on this machine without enabling it.

A standby or another controller needs the installation to run the add-on after it has taken over.

Example:
    $ sudo nova0 addon install heat
    heat is installed
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat"], help="name of the add-on: heat")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import addons

    return addons.run(addons.install, args)
