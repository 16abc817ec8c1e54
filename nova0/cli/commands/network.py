"""List the networks that servers can use.

Example:
    $ nova0 network
    NAME     TYPE     SUBNETS
    lan      lan      192.168.1.0/24
    private  private  10.80.0.0/24
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud

    found = networks.listed(cloud := Cloud.of(args))
    title, *projects = nouns.project_column(cloud, [one["project_id"] for one in found])
    rows = [
        [one["name"] or one["id"], one["type"], ", ".join(one["cidrs"]) or "-", *project]
        for one, project in zip(found, projects, strict=True)
    ]
    empty = "no networks: create one with `nova0 network add NAME`"
    return Result(found, Rows(["NAME", "TYPE", "SUBNETS", *title], rows, empty=empty))
