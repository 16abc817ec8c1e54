"""Remove rows of what was deleted long ago from the store; run it on the controller.

Servers that were deleted more than --days ago go, with their actions, events, faults and operations; deleted images
and flavors; finished operations, and faults that newer ones overtook, of servers that are still there. What reports
of usage and hosts that were away need of a server stays. The controller does the same by itself each hour
(deleted_rows_days). It says what goes and asks first; nobody waits for it, and the file shrinks.

Example:
    $ sudo nova0 manage db purge --days 30
    deleted before 2026-10-30 18:00 UTC: 1200 servers, 2600 actions, 9100 events, 3 faults, 2600 operations, 14 images
    Remove these rows for good? [y/N] y
    removed 15517 rows; the store has 3.1 MB, 21.4 MB before
"""

import argparse

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--days",
        type=number.whole(0, 36_500),
        metavar="N",
        help="older than this (default: the option deleted_rows_days)",
    )
    parser.add_argument("--dry-run", action="store_true", help="only say what would go")
    parser.add_argument("--yes", action="store_true", help="do not ask")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.store import purging

    return purging.run(args, "Remove these rows for good?")
