"""Add a disk on another host to the replicated storage.

The command returns when the disk works. Ceph then moves data to it in the background.

Example:
    $ nova0 ceph add lab4 --disk /dev/sdb
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 hosts`")
    parser.add_argument("--disk", metavar="PATH", help="empty device, or directory (default: the state directory)")
    parser.add_argument("--size", type=sizes.gib, metavar="SIZE", help="size of the file (default: the largest disk)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import ceph

    return ceph.put_host(args, replace=False)
