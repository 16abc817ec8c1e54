"""Rows of what was deleted long ago leave the store, at a person's word: for good, or into a file."""

from __future__ import annotations

import argparse
import datetime
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

import gevent

from nova0.cli import asking
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.cli.output import Result
from nova0.config import CONF
from nova0.controller import upkeep
from nova0.controller.db import access, ageing, slow_clock
from nova0.controller.db.backends import factory


def run(
    args: argparse.Namespace, question: str, keep: Callable[[str, list[dict[str, Any]]], None] | None = None
) -> Result:
    """By --days, --dry-run, --yes and --json. `keep`: see ageing.Purge."""
    state_path = settings.state_path(args)
    days = CONF.deleted_rows_days if args.days is None else args.days
    if args.days is None and not days:
        raise Failure("deleted_rows_days is 0, which keeps rows forever: specify --days", code=2)
    cutoff = time.time() - days * upkeep.DAY_S
    before = datetime.datetime.fromtimestamp(cutoff, datetime.UTC)
    with access.refusals(), closing(factory.open_store(access.own(state_path))) as store:
        size = store.size()
        found = store.read(lambda: ageing.count(cutoff))
        ahead_s = store.read(slow_clock.lag_s)
        counts = ", ".join(f"{number} {name}" for name, number in found.items() if number) or "nothing"
        answer = {
            "before": before.isoformat(timespec="seconds"),
            "days": days,
            "rows": found,
            "removed": None,
            "bytes": {"before": size, "after": size},
        }
        if not args.json:
            print(f"deleted before {before:%Y-%m-%d %H:%M} UTC: {counts}")
            if ahead_s > upkeep.DAY_S:
                ahead = f"{ahead_s / upkeep.DAY_S:.0f} days"
                print(f"this machine's clock is {ahead} ahead of the time that nova0 has measured: check the clock")
        if not args.dry_run and any(found.values()):
            asking.confirm(question, args.yes)
            purge = ageing.Purge(cutoff, keep)
            purge.run(store, lambda: gevent.sleep(upkeep.PAUSE_S))
            answer["removed"] = dict(purge.removed)
        if not args.dry_run:
            ageing.give_back(store, lambda: gevent.sleep(upkeep.PAUSE_S))
        after = store.size()
    answer["bytes"] = {"before": size, "after": after}
    if answer["removed"] is None:
        return Result(answer)
    rows = sum(answer["removed"].values())
    line = f"removed {rows} rows; the database is now {after / 1e6:.1f} MB (was {size / 1e6:.1f} MB)"
    return Result(answer, lambda: print(line))
