"""List the project's secrets, without their contents.

Example:
    $ nova0 secret list
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """Add no options."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json, show_table

    found = key_manager.listed(Cloud.of(args))
    if args.json:
        show_json(found)
        return 0
    rows = sorted([one[key] or "-" for key in ("name", "secret_type", "created", "expiration", "id")] for one in found)
    empty = "no secrets: store one with `nova0 secret create NAME FILE`"
    show_table(["NAME", "TYPE", "CREATED", "EXPIRES", "ID"], rows, empty=empty, least=["TYPE", "ID"])
    return 0
