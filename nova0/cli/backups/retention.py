"""Chooses the backups that a plan keeps."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from typing import NamedTuple

from nova0.objects import schedule
from nova0.objects.backup_plan import KEEP_ALL_HOURS, Settings

CLOCK_TOLERANCE_S = 86_400


class Dated(NamedTuple):
    name: str
    made_at: float
    is_intact: bool


def future(backups: list[Dated], now: float) -> list[str]:
    """Return the backups that are dated after today. Either their clock was wrong, or the present one is."""
    return [one.name for one in backups if one.made_at > now + CLOCK_TOLERANCE_S]


def existing(backups: list[Dated], settings: Settings, plan_created_at: float) -> set[str]:
    """Return the backups that were in the repository before the plan, unless the user has let the plan prune them."""
    if settings.existing_backups is None:
        return {one.name for one in backups if one.made_at < plan_created_at}
    return set(settings.existing_backups)


def kept(backups: list[Dated], settings: Settings, now: float, protected: Collection[str] = ()) -> set[str]:
    """Return the names to keep, from a list that starts with the last one written.

    The recent backups and the `protected` ones stay in addition to those that the settings select.
    Only periods that have a backup count, so a pause or a jump of the clock expires nothing. A backup that is damaged
    or dated in the future takes no other's place.
    """
    zone, names = schedule.zone(settings.time_zone), set(future(backups, now))
    by_time = sorted((one for one in backups if one.name not in names), key=lambda one: -one.made_at)
    rules = (
        (settings.keep_last, backups, ""),
        (settings.keep_daily, by_time, "%Y-%m-%d"),
        (settings.keep_weekly, by_time, "%G-%V"),
        (settings.keep_monthly, by_time, "%Y-%m"),
    )
    for count, candidates, pattern in rules:
        covered: set[str] = set()
        for one in candidates:
            period = datetime.fromtimestamp(one.made_at, zone).strftime(pattern) or one.name
            if len(covered) < count and period not in covered:
                names.add(one.name)
                covered |= {period} if one.is_intact else set()
    recent = {one.name for one in backups if now - one.made_at <= KEEP_ALL_HOURS * 3600}
    return names.union(recent, protected)
