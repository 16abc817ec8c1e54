"""Delete load balancers with their listeners and pools. The servers keep running.

The LAN address and the firewall rules that `nova0 balancer create` added are removed. If any name is unknown or
ambiguous, nothing is deleted.

Example:
    $ nova0 balancer delete web
    Delete the load balancer web? [y/N] y
    web is deleted
"""

import argparse
from functools import partial

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="BALANCER", help="load balancer names or IDs")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.deleting import delete_named

    cloud = Cloud.of(args)
    return delete_named(
        args,
        partial(balancers.find, cloud),
        lambda id: cloud.delete(balancers.SERVICE, f"/loadbalancers/{id}?cascade=true"),
        "Delete the load balancer{s} {names}?",
    )
