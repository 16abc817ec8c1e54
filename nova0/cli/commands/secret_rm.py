"""Permanently delete secrets. A load balancer keeps its copy of a certificate.

If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 secret rm web --yes
    web is deleted
"""

import argparse
from functools import partial

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="SECRET", help="secret names, IDs or URLs")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.deleting import delete_named

    cloud = Cloud.of(args)
    return delete_named(
        args, partial(key_manager.find, cloud), lambda id: cloud.delete(key_manager.SERVICE, f"/secrets/{id}")
    )
