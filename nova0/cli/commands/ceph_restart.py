"""Restart Ceph on one host after another, while the servers keep running.

Run this command after an upgrade of the Ceph packages, or after a device has grown. Each host waits until all data has
three copies.

Example:
    $ nova0 ceph restart
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import ceph

    return ceph.change(args, "POST", f"{ceph.PATH}/restart", {"restart": {}})
