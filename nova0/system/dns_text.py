"""Recognizes common mistakes in the text of DNS records, for zone files and for the command line."""

from __future__ import annotations

import re
from ipaddress import ip_address

# The data of these types has the name of a host as the word with this index.
TARGET_INDEX = {"CNAME": -1, "MX": -1, "NS": -1, "PTR": -1, "SRV": -1, "NAPTR": -1, "RP": -1, "HTTPS": 1, "SVCB": 1}
QUOTES_WARNING = "Typographic quotes were read as plain double quotes."
_QUOTES = re.compile(r'\\.|"(?:\\.|[^"\\])*+"?|;.*|(?<![^\s=(])[“”„«]([^“”„«»"]*+)[“”»"]')


def with_plain_quotes(line: str) -> str:
    """Replace the quotes that a word processor has put around a text. Quoted texts and comments stay as they are."""
    return line if line.isascii() else _QUOTES.sub(lambda one: one[0] if one[1] is None else f'"{one[1]}"', line)


def doubt(target: str) -> str:
    """Return a warning if a target, as the user wrote it, is an IP address or a top-level domain. Else return ""."""
    try:
        ip_address(target.removesuffix("."))
    except ValueError:
        is_top_level = re.fullmatch(r"[^.]+\.", target) and target.lower() != "localhost."
        return f"The target {target} is a top-level domain. Its zone may be missing." if is_top_level else ""
    return f"The target {target} is used as a name and will not resolve. An address needs an A or AAAA record."
