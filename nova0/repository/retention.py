"""Decides which backups are kept. Nothing here deletes anything."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from typing import NamedTuple

from nova0.objects import schedule
from nova0.objects.backup_plan import KEEP_ALL_HOURS, Settings

CLOCK_TOLERANCE_S = 86_400


class Dated(NamedTuple):
    """A backup, with the IDs of the things that it has saved and of those that it has failed to save."""

    name: str
    made_at: float
    is_intact: bool
    saved: frozenset[str] = frozenset()
    failed: frozenset[str] = frozenset()


def future(backups: list[Dated], now: float) -> list[str]:
    """Return the backups that are dated after today. Either their clock was wrong, or the present one is."""
    return [one.name for one in backups if one.made_at > now + CLOCK_TOLERANCE_S]


def existing(backups: list[Dated], settings: Settings, plan_created_at: float) -> set[str]:
    """Return the backups that were in the repository before the plan, unless the user has let the plan prune them."""
    if settings.existing_backups is None:
        return {one.name for one in backups if one.made_at < plan_created_at}
    return set(settings.existing_backups)


def kept(backups: list[Dated], rule: Settings | int, now: float, protected: Collection[str] = ()) -> set[str]:
    """Return the names to keep, from a list that starts with the last one written.

    The rule is a plan's settings, or a number of newest backups. The `protected` backups stay in addition, and so
    does one that has the last intact copy of something that a kept one has failed to save.
    """
    chosen = {one.name for one in backups[:rule]} if isinstance(rule, int) else _of_plan(backups, rule, now)
    chosen.update(protected)
    last_copies, lacking = set[str](), set[str]()
    for one in backups:
        if not lacking.isdisjoint(one.saved):
            last_copies.add(one.name)
            lacking -= one.saved if one.is_intact else set()
        if one.name in chosen:
            lacking |= one.failed
    return chosen | last_copies


def _of_plan(backups: list[Dated], settings: Settings, now: float) -> set[str]:
    """Return the recent backups, and those that the settings select.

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
    return names | recent
