"""Finds the times at which a plan with a time of day is due."""

from __future__ import annotations

import re
from datetime import date, datetime, time, timedelta, tzinfo
from zoneinfo import ZoneInfo

TIME_PATTERN = r"(?:[01][0-9]|2[0-3]):[0-5][0-9]"  # With a maximum length of 5, it needs no anchors.
MAX_ZONE_LENGTH = 64
SUNDAY = 6


def zone(name: str) -> tzinfo:
    """Return the time zone with this IANA name, or raise ValueError."""
    try:
        if len(name) <= MAX_ZONE_LENGTH and re.fullmatch(r"[\w+-]+(?:/[\w+-]+){0,2}", name, re.ASCII):
            return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        pass
    raise ValueError("the time zone is unknown: use a name such as Europe/Berlin")


class Schedule:
    """A time of day as HH:MM, on every day or on Sundays. All other times are Unix times.

    A time that daylight saving skips counts as an hour later, and one that it repeats counts once.
    """

    def __init__(self, time_of_day: str, time_zone: str, period: str = "daily") -> None:
        self._time, self._zone = time.fromisoformat(time_of_day), zone(time_zone)
        self._step = timedelta(days=7 if period == "weekly" else 1)

    def previous(self, moment: float) -> float:
        """Return the last scheduled time that is not after `moment`."""
        return self._on(self._last_day(moment))

    def next(self, moment: float) -> float:
        """Return the first scheduled time after `moment`."""
        return self._on(self._last_day(moment) + self._step)

    def is_due(self, last_start: float, moment: float) -> bool:
        """Return whether a scheduled time lies between the two, in either order, because a clock can be set back."""
        return self.previous(last_start) != self.previous(moment)

    def _on(self, day: date) -> float:
        return datetime.combine(day, self._time, self._zone).timestamp()

    def _last_day(self, moment: float) -> date:
        day = datetime.fromtimestamp(moment, self._zone).date()
        if self._step.days > 1:
            day -= timedelta(days=(day.weekday() - SUNDAY) % 7)
        while self._on(day) > moment:
            day -= self._step
        return day
