"""Destroy the cloud, deleting all servers and their disks.

Run this command on the controller. It deletes the servers of every project, stops this machine's agents, and removes
its guests, network devices, firewall rules and the clouds.yaml entries that nova0 wrote. It refuses to run while other
hosts are joined. If it is interrupted, run it again to resume.

The database, volumes, images and keys are kept, so `nova0 up` starts the same cloud without servers. --purge removes
them too, along with the logs and the systemd unit and SSH key from `nova0 up`. Entries, keys and files that nova0
did not create are never removed.

Example:
    $ sudo nova0 destroy
    destroy this whole cloud: 3 servers (web1, web2, db) and their disks, 3 guests on this machine? [y/N] y
    deleted: 3 of 3 servers
    $ sudo nova0 destroy --purge --yes     # remove everything that nova0 created
"""

import argparse

from nova0.cli import machine_status

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument(
        "--purge", action="store_true", help="also remove the database, volumes, images, users, keys and logs"
    )
    parser.add_argument("--force", action="store_true", help="proceed even if other hosts are joined")
    parser.add_argument("--quiet", action="store_true", help="print nothing when there was nothing to do")


@machine_status.as_json
def run(args: argparse.Namespace) -> int:
    from nova0.cli.cluster import destroying

    return destroying.destroy(args)
