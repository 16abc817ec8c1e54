"""Set up an add-on, and start it.

heat is OpenStack's orchestration service. pip downloads it into this controller's state directory. If the
installation is outdated, the command replaces it and restarts Heat, which fails the stack operations in progress.

ceph keeps three copies of volumes on three hosts, so that `nova0 launch --replicated` servers survive the loss of one.
The command first checks the hosts, which need Ceph's packages. Each stores its copy in a file of --size, or on an empty
device. Without --host, the first three suitable hosts are used. `nova0 ceph` manages them afterwards.

Example:
    $ nova0 addon enable ceph --size 200G
    $ sudo nova0 addon enable heat
    Heat 27.0.1 is running; `openstack stack` needs the package python-heatclient
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", choices=["heat", "ceph"], help="name of the add-on: heat or ceph")
    parser.add_argument("--size", type=sizes.gib, metavar="SIZE", help="for ceph: size of the file on each host")
    parser.add_argument(
        "--host",
        action="append",
        metavar="HOST[:PATH]",
        help="for ceph: use this host, with an empty device or a directory for the file; repeatable",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import addons, ceph

    if args.name == "ceph":
        return ceph.enable(args)
    addons.refuse_options(args, "size", "host")
    return addons.run(addons.enable, args)
