"""Numbers on a command line, with their range: outside of it is wrong usage, said by the option's name."""

from __future__ import annotations

import argparse
from collections.abc import Callable

FOREVER_S = 10 * 365 * 86400
_UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 7 * 86400}


def whole(least: int, most: int = 2**31 - 1) -> Callable[[str], int]:
    """For argparse's `type`."""

    def read(text: str) -> int:
        try:
            number = int(text) if text.isascii() and len(text) <= 20 else most + 1
        except ValueError:
            raise argparse.ArgumentTypeError(f"{text[:80]!r} is no whole number") from None
        if not least <= number <= most:
            raise argparse.ArgumentTypeError(f"{text[:80]}: it takes {least} to {most}")
        return number

    return read


def real(least: float, most: float = FOREVER_S) -> Callable[[str], float]:
    """For argparse's `type`; nan and inf are none."""

    def read(text: str) -> float:
        try:
            number = float(text)
        except ValueError:
            raise argparse.ArgumentTypeError(f"{text[:80]!r} is no number") from None
        if not least <= number <= most:  # nan is not
            raise argparse.ArgumentTypeError(f"{text[:80]}: it takes {least:.15g} to {most:.15g}")
        return number

    return read


def expiry(text: str) -> str:
    """For argparse's `type`: in how long (90m, 12h, 30d, 2w), a day (to its end), a day and a time, "now" or "never",
    as the API writes an expiry time; "" for never. Without a zone it is this machine's."""
    import datetime
    import re
    import time

    from nova0.controller.expiry import times

    word = text.strip()
    if word.lower() in ("never", "now"):
        return times.written(time.time()) if word.lower() == "now" else ""
    if span := re.fullmatch(r"([0-9]{1,5}) ?([smhdw])", word):
        return times.written(time.time() + int(span[1]) * _UNITS_S[span[2]])
    try:
        if not re.match(r"2[0-9]{3}-[0-9]{2}-[0-9]{2}(\Z|[T ])", word):
            raise ValueError(word)
        moment = datetime.datetime.fromisoformat(word if len(word) > len("2027-03-31") else f"{word} 23:59:59")
    except ValueError:
        forms = "in how long (90m, 12h, 30d), a day (2027-03-31), a time (2027-03-31 18:00), now or never"
        raise argparse.ArgumentTypeError(f"{text[:80]!r} is no expiry time: say {forms}") from None
    return times.written(moment.timestamp())


port = whole(1, 65535)
