"""Check the data of all backups at a destination. The exit code is 1 if any is damaged.

Example:
    $ sudo nova0 backup verify /srv/backups
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.commands import backup
from nova0.cli.parser import preset

JSON = True
run = backup.run


def configure(parser: argparse.ArgumentParser) -> None:
    preset(parser, backup.configure, verify=True)
    options.add_destination(parser)
    options.add_key_file(parser)
