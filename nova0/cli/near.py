"""What was probably meant by a name that is not there."""

from __future__ import annotations

from collections.abc import Iterable

SHOWN = 8


def nearest(wrong: str, known: Iterable[str]) -> str:
    """The most alike of them, "" where none is."""
    import difflib

    plain = {name.lower(): name for name in known}
    found = difflib.get_close_matches(wrong.lower(), plain, n=1, cutoff=0.6)
    return plain[found[0]] if found else ""


def instead(wrong: str, known: Iterable[str], listing: str = "") -> str:
    """The end of a message: the name that was meant, else some that there are; `listing`: the command with all."""
    names = sorted(set(known))
    close = nearest(wrong, names)
    if close:
        return f"did you mean {close}?" + (f" ({listing} lists them)" if listing else "")
    more = f" and {len(names) - SHOWN} more" if len(names) > SHOWN else ""
    return f"available: {', '.join(names[:SHOWN]) or 'none'}{more}" + (f" (see {listing})" if listing else "")
