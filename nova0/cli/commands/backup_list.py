"""List the backups at a destination, oldest first.

Example:
    $ sudo nova0 backup list /srv/backups
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.commands import backup
from nova0.cli.parser import preset

JSON = True
run = backup.run


def configure(parser: argparse.ArgumentParser) -> None:
    preset(parser, backup.configure, list=True)
    options.add_destination(parser)
    options.add_key_file(parser)
