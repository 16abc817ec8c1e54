"""Enlarge the files of the replicated storage.

One host after another restarts Ceph, while the servers keep running. For a device that has grown, use
`nova0 ceph restart`.

Example:
    $ nova0 ceph grow 400G
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("size", type=sizes.gib, metavar="SIZE", help="new size of the file on each host, such as 400G")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import ceph

    return ceph.grow(args)
