"""Bring the store's schema forward while the controller is stopped, as its start would.

There is no way back but a backup: `nova0 backup` first.

Example:
    $ sudo nova0 manage db sync
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    from nova0.cli.commands import manage_db_version
    from nova0.cli.store import offline

    with offline.store(args, stopped=True, migrate=True):
        return manage_db_version.run(args)
