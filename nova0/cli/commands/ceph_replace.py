"""Erase the Ceph disk of a host, and copy its data from the other hosts again.

Use this command after a disk has failed or a host was reinstalled, or to move to another disk. It refuses to erase a
working disk while another copy is missing. It returns when the new disk works, and Ceph then fills it in
the background.

Example:
    $ nova0 ceph replace lab2 --disk /dev/sdc --yes
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 hosts`")
    parser.add_argument("--disk", metavar="PATH", help="empty device, or directory (default: the same as before)")
    parser.add_argument("--size", type=sizes.gib, metavar="SIZE", help="size of the file (default: the same as before)")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cluster import ceph

    confirm(f"Erase the Ceph disk of {args.host}? Only two copies remain until the new one is complete.", args.yes)
    return ceph.put_host(args, replace=True)
