"""Names of machines in a cluster: they stand in certificates, in names of files, and on people's terminals."""

from __future__ import annotations

import re

MOST_LETTERS = 64
_HOST = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


def fault(host: str) -> str:
    """Why this cannot be a machine's name; "" where it can."""
    if len(host) <= MOST_LETTERS and _HOST.fullmatch(host):
        return ""
    shown = host if len(host) <= MOST_LETTERS else host[:MOST_LETTERS] + "..."
    return (
        f"host name {shown!r} must consist of at most {MOST_LETTERS} letters, digits, '-', '.' and '_', and start "
        "with a letter or digit"
    )


def alike(host: str, others: set[str]) -> str:
    """The one of `others` that is this name, in whatever case; "" where none is."""
    return next((other for other in others if other.lower() == host.lower()), "")
