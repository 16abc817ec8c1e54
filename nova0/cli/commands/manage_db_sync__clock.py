"""Set the retention clock to this machine's time.

The retention clock decides when expired servers, S3 objects with lifecycle rules and old rows are deleted. It follows
the system clock slowly, so that a wrong date cannot destroy data. Run this command on the controller if `nova0 doctor`
reports a difference and the system clock is right. Everything that is due is then deleted within an hour.

Example:
    $ sudo nova0 manage db sync-clock
    The retention clock is 365.0 days behind. Is the system time, 2027-03-01 09:00 UTC, right? [y/N] y
    the retention clock now shows the system time
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from contextlib import closing
    from datetime import UTC, datetime

    from nova0.cli.asking import confirm
    from nova0.cli.machine import settings
    from nova0.controller.db import access, slow_clock
    from nova0.controller.db.backends import factory

    state_path = settings.state_path(args)
    with access.refusals(), closing(factory.open_store(access.own(state_path))) as store:
        days = store.read(slow_clock.lag_s) / 86_400
        confirm(
            f"The retention clock is {abs(days):.1f} days {'behind' if days >= 0 else 'ahead'}. "
            f"Is the system time, {datetime.now(UTC):%Y-%m-%d %H:%M} UTC, right?",
            args.yes,
        )
        store.write(slow_clock.synchronize)
    return Result({"corrected_days": days}, "the retention clock now shows the system time")
