"""Upgrade the database schema while the controller is stopped.

The controller also does this at startup. The only way to downgrade is to restore a backup, so run `nova0 backup` first.

Example:
    $ sudo nova0 manage db sync
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.commands import manage_db_version
    from nova0.cli.store import offline

    with offline.store(args, stopped=True, migrate=True):
        return manage_db_version.run(args)
