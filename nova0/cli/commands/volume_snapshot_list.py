"""List the snapshots of one volume or of all volumes.

Example:
    $ nova0 volume snapshot list data
    NAME            STATUS     SIZE    VOLUME  AGE
    before-upgrade  available  20 GiB  data    2 d
"""

import argparse

from nova0.cli.commands import volume_list
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", nargs="?", metavar="VOLUME", help="volume name or ID (default: all volumes)")
    parser.add_argument("--all", action="store_true", help="include all projects (admin only)")
    parser.set_defaults(snapshots=True)


def run(args: argparse.Namespace) -> Result:
    return volume_list.run(args, args.volume)
