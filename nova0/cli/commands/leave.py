"""Permanently remove this machine from its cluster, deleting its guests and their disks.

The command first notifies the controller, which revokes the machine's key and frees its name. The machine's servers go
to ERROR with an explanatory fault, and can be deleted as usual. The command then removes the local guests, network
devices, firewall rules, membership, state and nova0's systemd unit. Logs, cached images and the SSH key are kept unless
you use --purge. If the command is interrupted, run it again to resume.

A machine that stores volumes can leave only with --delete-volumes, and those volumes then have the status `error`. The
controller's machine cannot leave: use `nova0 destroy` instead.

Example:
    $ sudo nova0 leave
    lab2 will leave its cluster. 3 guests and their disks will be deleted. ... Continue? [y/N] y
    lab2 left the cluster: 3 servers are now in ERROR
"""

import argparse

from nova0.cli import machine_status

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument(
        "--purge",
        action="store_true",
        help="remove everything nova0 created here, including logs, images and the SSH key from `nova0 up`",
    )
    parser.add_argument(
        "--without-controller",
        action="store_true",
        help="do not notify the controller; use if it no longer exists or has evicted this machine",
    )
    parser.add_argument(
        "--delete-volumes", action="store_true", help="leave even if this machine stores volumes; their data is lost"
    )
    parser.add_argument("--quiet", action="store_true", help="print nothing when there was nothing to do")


@machine_status.as_json
def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before anything that opens a socket: this process is a node for a moment

    from nova0.cli.cluster import leaving

    return leaving.leave(args)
