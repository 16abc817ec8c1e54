"""Delete all but the newest backups in a directory.

Example:
    $ sudo nova0 backup prune /srv/backups --keep 7
"""

import argparse

from nova0.cli import number
from nova0.cli.backups import options
from nova0.cli.commands import backup
from nova0.cli.parser import preset

JSON = True
run = backup.run


def configure(parser: argparse.ArgumentParser) -> None:
    preset(parser, backup.configure)
    parser.add_argument("file", metavar="PATH", help=options.DESTINATION)
    options.add_key_file(parser)
    parser.add_argument(
        "--keep", dest="prune", required=True, type=number.whole(1), metavar="N", help="number of backups to keep"
    )
