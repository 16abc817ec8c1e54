"""Remove a host from the replicated storage, and erase its Ceph disk.

The data of a working disk first moves to the other hosts, of which three must remain. A dead host is removed at once,
and erases its disk if it returns.

Example:
    $ nova0 ceph rm lab3 --yes
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 hosts`")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cluster import ceph

    confirm(f"Remove {args.host} from the replicated storage, and erase its Ceph disk?", args.yes)
    return ceph.change(args, "DELETE", ceph.host_path(args))
