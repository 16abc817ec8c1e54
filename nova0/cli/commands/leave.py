"""Take this joined machine out of its cluster for good: its guests and their disks are removed.

The controller is notified first: servers of this machine show ERROR there, with a fault that says so, and are deleted
like any other; the machine's key is evicted, and its name is free again. Then guests, links, rules, membership and
state go, and the unit that nova0 made. Logs and fetched images stay unless --purge, which removes these and the ssh
key too. Cut short, the same command goes on. The controller's own machine does not leave: `nova0 destroy` ends its
cloud. A machine that keeps volumes leaves only with --delete-volumes; they show `error` in the cloud then.

Example:
    $ sudo nova0 leave
    lab2 leaves its cluster: 3 guests and their disks are removed from this machine ... Go on? [y/N] y
    lab2 left the cluster: 3 servers of it show ERROR there
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--yes", action="store_true", help="do not ask")
    parser.add_argument("--purge", action="store_true", help="everything nova0 made here, logs, images and ssh key too")
    parser.add_argument(
        "--without-controller",
        action="store_true",
        help="notify nobody: the controller is gone, or evicted this machine",
    )
    parser.add_argument("--delete-volumes", action="store_true", help="although it keeps volumes: they are lost")
    parser.add_argument("--quiet", action="store_true", help="print nothing when there was nothing to do")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before anything that opens a socket: this process is a node for a moment

    from nova0.cli.cluster import leaving

    return leaving.leave(args)
