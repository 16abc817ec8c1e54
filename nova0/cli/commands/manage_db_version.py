"""Show the database's schema version and the version that this nova0 expects.

Example:
    $ sudo nova0 manage db version
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.machine import settings
    from nova0.controller.db import access
    from nova0.controller.db.migrations import runner

    with access.snapshot(settings.state_path(args)) as store:
        found = {"store": store.schema_version(), "nova0": runner.numbered()[-1][0]}
    return Result(found, f"the database has schema {found['store']}; this nova0 version uses {found['nova0']}")
