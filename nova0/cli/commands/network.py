"""List the networks that servers can use.

Example:
    $ nova0 network
    NAME     TYPE     SUBNETS
    lan      lan      192.168.1.0/24
    private  private  10.80.0.0/24
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json, show_table

    found = networks.listed(Cloud.of(args))
    if args.json:
        show_json(found)
    else:
        rows = [[one["name"] or one["id"], one["type"], ", ".join(one["cidrs"]) or "-"] for one in found]
        show_table(["NAME", "TYPE", "SUBNETS"], rows, empty="no networks: create one with `nova0 network add NAME`")
    return 0
