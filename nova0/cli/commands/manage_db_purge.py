"""Remove old rows of deleted resources from the database.

Run this command on the controller. It removes servers deleted more than --days ago, with their actions, events, faults
and operations. It also removes deleted images and flavors, and the finished operations and superseded faults of
existing servers. Data needed by usage reports and by hosts that were offline is kept.

The command shows what it will remove and asks for confirmation. It shrinks the database file and does not block other
requests. The controller runs the same purge every hour (option deleted_rows_days).

Example:
    $ sudo nova0 manage db purge --days 30
    deleted before 2026-10-30 18:00 UTC: 1200 servers, 2600 actions, 9100 events, 3 faults, 2600 operations, 14 images
    Permanently remove these rows? [y/N] y
    removed 15517 rows; the database is now 3.1 MB (was 21.4 MB)
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--days",
        type=number.whole(0, 36_500),
        metavar="N",
        help="minimum age in days (default: the deleted_rows_days option)",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.store import purging

    return purging.run(args, "Permanently remove these rows?")
