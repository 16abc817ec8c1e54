"""Defines the options of `backup-plan add` and `backup-plan set`, and converts them to a plan's attributes."""

from __future__ import annotations

import argparse
import os
import re
from contextlib import suppress
from typing import Any

from nova0.cli import number
from nova0.cli.backups import options
from nova0.cli.failure import Failure

MAX_KEPT = 1000
_DEFAULT_KEPT = {"daily": 7, "weekly": 4, "monthly": 6}
_CLOUD_SETTINGS = {"keep_daily": "--keep-daily", "keep_weekly": "--keep-weekly", "keep_monthly": "--keep-monthly"}
_CLOUD_SETTINGS |= {"test_every_days": "--test-every", "download_percent": "--download-budget"}
_CLOUD_ONLY = _CLOUD_SETTINGS | {"to": "--to", "encrypt": "--encrypt or --no-encrypt", "key_file": "--key-file"}
_CLOUD_ONLY |= {"prune_existing": "--prune-existing", "add_disk": "--add-disk", "forget_disk": "--forget-disk"}


class Keep(argparse.Action):
    """Also sets `keep_last`, which stays None without the option."""

    def __call__(self, parser: Any, namespace: argparse.Namespace, values: Any, option_string: Any = None) -> None:
        namespace.keep = namespace.keep_last = values


def add(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(keep_last=None, add_disk=None, forget_disk=None)
    parser.add_argument("--at", type=_time, metavar="HH:MM", help="time of day; a weekly plan then runs on Sundays")
    parser.add_argument(
        "--time-zone", type=_zone, metavar="ZONE", help="such as Europe/Berlin (default: this machine's)"
    )
    group = parser.add_argument_group("plans for the whole cloud")
    group.add_argument("--to", metavar="DESTINATION", help=options.DESTINATION)
    group.add_argument(
        "--encrypt", action=argparse.BooleanOptionalAction, help="encrypt a new repository (default: only in S3)"
    )
    options.add_key_file(group)
    for period, default in _DEFAULT_KEPT.items():
        about = f"{period} backups to keep (at first: {default})"
        group.add_argument(f"--keep-{period}", type=number.whole(0, MAX_KEPT), metavar="N", help=about)
    group.add_argument(
        "--prune-existing",
        action="store_const",
        const=True,
        help="let the plan also prune the backups that were in the repository before it",
    )
    group.add_argument(
        "--test-every",
        dest="test_every_days",
        type=number.whole(0, MAX_KEPT),
        metavar="DAYS",
        help="days between the tests of the backups, or 0 for none (at first: 7)",
    )
    group.add_argument(
        "--download-budget",
        dest="download_percent",
        type=_budget,
        metavar="PERCENT",
        help="share of the repository that the tests may download in 30 days, or `unlimited` (at first: 100 in S3, "
        "and otherwise unlimited)",
    )


def cloud_settings(args: argparse.Namespace) -> dict[str, Any]:
    """Return the given fields of `Settings`."""
    found = {name: getattr(args, name) for name in (*_CLOUD_SETTINGS, "keep_last", "time_zone")} | {"time": args.at}
    return {name: value for name, value in found.items() if value is not None}


def project_schedule(args: argparse.Namespace, has_time: bool = False) -> dict[str, Any]:
    """Return the given time and zone of a project's plan. Raise Failure for an option that such a plan lacks."""
    for name, flag in _CLOUD_ONLY.items():
        if getattr(args, name) is not None:
            raise Failure(f"{flag} applies only to a plan for the whole cloud (`backup-plan add --all`)", code=2)
    if args.time_zone and not (args.at or has_time):
        raise Failure("--time-zone needs --at HH:MM", code=2)
    found = {"time": args.at, "time_zone": args.time_zone or (args.at and not has_time and local_zone())}
    return {name: value for name, value in found.items() if value}


def local_zone() -> str:
    """Return the name of this machine's time zone, or UTC if it has none."""
    for name in (os.environ.get("TZ", "").lstrip(":"), os.path.realpath("/etc/localtime")):
        with suppress(argparse.ArgumentTypeError):
            return _zone(name.rpartition("zoneinfo/")[2])
    return "UTC"


def _budget(text: str) -> int:
    return 0 if text == "unlimited" else int(number.whole(1, 100_000)(text.removesuffix("%")))


def _time(text: str) -> str:
    if not re.fullmatch(r"(?:[01]?[0-9]|2[0-3]):[0-5][0-9]", text):
        raise argparse.ArgumentTypeError(f"{text!r}: give a time from 00:00 to 23:59")
    return text.zfill(5)


def _zone(text: str) -> str:
    from nova0.objects import schedule

    try:
        schedule.zone(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {error}") from None
    return text
