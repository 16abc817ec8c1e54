"""List the project's secrets, without their contents.

Example:
    $ nova0 secret list
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """Add no options."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud

    found = key_manager.listed(Cloud.of(args))
    rows = sorted([one[key] or "-" for key in ("name", "secret_type", "created", "expiration", "id")] for one in found)
    empty = "no secrets: store one with `nova0 secret create NAME FILE`"
    return Result(found, Rows(["NAME", "TYPE", "CREATED", "EXPIRES", "ID"], rows, empty=empty, least=["TYPE", "ID"]))
