"""Reconcile a restored database with the hosts, and make the hosts trust it.

The database is updated with the actual host of each server, volume, port and floating IP. Nothing is deleted unless you
use --discard. Resources whose data is missing are named.

On a terminal, the command asks for confirmation and offers to adopt servers and volumes that are newer
than the backup. Run it as root on the controller, and again when an unreachable host returns
(docs/how-to/restore.md).

Example:
    $ sudo nova0 store accept --adopt
    server web: is on lab1, was on lab2 (updated)
    server db: is on lab1, and is newer than the database (adopted)
    NODE       RESULT
    lab1/host  accepted database 4f1c09d2, epoch 1
    lab2/host  accepted database 4f1c09d2, epoch 1
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="only list the differences")
    parser.add_argument("--adopt", action="store_true", help="add servers and volumes that are newer than the database")
    parser.add_argument("--choose", metavar="ID@HOST", action="append", help="use this copy if several exist")
    parser.add_argument("--discard", metavar="ID@HOST", action="append", help="delete this unused copy")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import controllers
    from nova0.cli.machine import mesh_door, settings
    from nova0.cli.store import accepting

    controllers.require_leader(args, settings.state_path(args))
    with mesh_door.local_node(args, ("controller",)) as node:
        return accepting.accept(node, args, settings.state_path(args))
