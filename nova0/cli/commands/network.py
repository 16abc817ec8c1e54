"""List the networks that servers can use.

Example:
    $ nova0 network
    NAME     TYPE     SUBNETS
    lan      lan      192.168.1.0/24
    private  private  10.80.0.0/24
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud

    found = networks.listed(Cloud.of(args))
    rows = [[one["name"] or one["id"], one["type"], ", ".join(one["cidrs"]) or "-"] for one in found]
    empty = "no networks: create one with `nova0 network add NAME`"
    return Result(found, Rows(["NAME", "TYPE", "SUBNETS"], rows, empty=empty))
