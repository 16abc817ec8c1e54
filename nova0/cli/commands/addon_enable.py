"""Install an add-on on this controller, and start it.

The only add-on is heat, OpenStack's orchestration service. pip downloads it into the state directory. If the
installation is outdated, the command replaces it and restarts Heat, which fails the stack operations in progress.

Example:
    $ sudo nova0 addon enable heat
    Heat 27.0.1 is running; `openstack stack` needs the package python-heatclient
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat"], help="name of the add-on: heat")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import addons

    return addons.run(addons.enable, args)
