"""Let a protected backup be pruned and deleted again.

Example:
    $ sudo nova0 backup unprotect 000003-20261223T030000Z
"""

import argparse

from nova0.cli.commands import backup_protect

JSON = True
run = backup_protect.run


def configure(parser: argparse.ArgumentParser) -> None:
    backup_protect.configure(parser, is_protected=False)
