"""Splits a zone file into records, by the rules of BIND.

dnspython's own reader cannot continue after a record that it does not know, and has only a part of $GENERATE.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import dns.exception
import dns.grange
import dns.name
import dns.rdatatype
import dns.ttl

MAX_WIDTH, MAX_TEMPLATE = 127, 40_000
_PIECE = re.compile(r'(?:\\.|="(?:\\.|[^"\\\n])*+"|[^ \t\n"();\\])++|"(?:\\.|[^"\\\n])*+"|;[^\n]*|[^ \t]', re.DOTALL)
_COUNTER = re.compile(r"\\.|\$\$|\$(?:\{([+-]?[0-9]{1,10})(?:,([0-9]{1,10})(?:,([doxXnN]))?)?\}|\{)?")
# BIND or Windows DNS has these types, and some versions of dnspython do not.
_RARE_TYPES = ("ATMA", "BRID", "DOA", "DSYNC", "EID", "GID", "HHIT", "KEYDATA", "NIMLOC", "RKEY", "SINK", "TALINK",
               "UID", "UINFO", "WINS", "WINSR")  # fmt: skip


class Entry(NamedTuple):
    owner: dns.name.Name
    ttl: int
    type: str
    data: str
    origin: dns.name.Name  # The relative names in `data` belong to this name.
    comment: str


class Reader:
    """Yields the records of a text once. If that raises an exception, `line` is where the bad record begins."""

    def __init__(self, text: str, origin: str) -> None:
        self.line, self._text = 1, f"{text}\n"
        self._origin = self._owner = dns.name.from_text(origin)
        self._default_ttl: int | None = None
        self._last_ttl: int | None = None

    def __iter__(self) -> Iterator[Entry]:
        for is_indented, words, comment in self._statements():
            first = "" if is_indented else _unquoted(words.pop(0))
            if first.startswith("$"):
                yield from self._directive(first.upper(), words)
            else:
                self._owner = self._name(first) if first else self._owner
                yield Entry(self._owner, *self._fields(words), self._origin, comment)

    def _statements(self) -> Iterator[tuple[bool, list[str], str]]:
        """Join the lines in parentheses. Yield whether each result is indented, its words and its last comment."""
        words, comment, depth, start = list[str](), "", 0, 0
        for match in _PIECE.finditer(self._text):
            piece = match[0]
            depth += (piece == "(") - (piece == ")")
            if piece == '"' or depth < 0:
                raise ValueError(f"the character {piece} has no counterpart")
            if piece == "\n" and not depth:
                if words:
                    yield self._text[start] in " \t", words, comment
                self.line += self._text.count("\n", start, match.end())
                words, comment, start = [], "", match.end()
            elif piece[0] == ";":
                comment = piece
            elif piece not in ("(", ")", "\n"):
                words.append(piece)
        if depth or words:
            raise ValueError("the file ends inside this record; a closing parenthesis may be missing")

    def _directive(self, name: str, words: list[str]) -> Iterator[Entry]:
        match name, words:
            case "$ORIGIN", [origin]:
                self._origin = self._name(origin)
            case "$TTL", [text]:
                self._default_ttl = dns.ttl.from_text(text)
            case "$DATE", [_]:
                pass  # BIND writes the time of a dump.
            case "$GENERATE", [numbers, owner, *rest]:
                if sum(map(len, words)) > MAX_TEMPLATE:
                    raise ValueError(f"$GENERATE has more than {MAX_TEMPLATE} characters")
                start, stop, step = dns.grange.from_text(numbers)
                ttl, type, data = self._fields(rest)
                data = _unquoted(data).replace('\\"', '"')
                for number in range(start, stop + 1, step):
                    expand = partial(_COUNTER.sub, partial(_counter, number))
                    yield Entry(self._name(expand(owner)), ttl, type, expand(data), self._origin, "")
            case "$INCLUDE", _:
                raise ValueError("$INCLUDE is not allowed; paste the other file into this one")
            case _:
                raise ValueError(f"the directive {name} is unknown, or has the wrong number of values")

    def _name(self, text: str) -> dns.name.Name:
        try:
            return dns.name.from_text(text, self._origin)
        except dns.name.IDNAException:
            return dns.name.from_text(text.encode(), self._origin)

    def _fields(self, words: list[str]) -> tuple[int, str, str]:
        """Return the TTL, the type and the data from the words after a record's name."""
        ttl, rest = None, iter(words)
        for word in map(str.upper, rest):
            if word[0].isdigit() and ttl is None:
                ttl = self._last_ttl = dns.ttl.from_text(word)
            elif not re.fullmatch(r"IN|CLASS1|\[AGE:[0-9]+\]", word):  # Windows DNS adds an age to dynamic records.
                break
        else:
            raise ValueError("the record has no type")
        type, data = _type(word), list(rest)
        if ttl is None:
            ttl = self._last_ttl if self._default_ttl is None else self._default_ttl
        if ttl is None and type == "SOA" and data:
            ttl = self._default_ttl = dns.ttl.from_text(data[-1])
        if ttl is None:
            raise ValueError("the record has no TTL; add a line such as $TTL 3600 before it")
        return ttl, type, " ".join(data)


def _unquoted(word: str) -> str:
    return word[1:-1] if re.fullmatch(r'"(?:\\.|[^"\\])*+"', word) else word


def _type(word: str) -> str:
    if word in _RARE_TYPES:
        return word
    if word == "AWS":
        raise ValueError("an alias works only in Route 53; replace it with A, AAAA or CNAME records")
    with suppress(dns.exception.DNSException, ValueError):
        if (number := dns.rdatatype.from_text(word)) and not dns.rdatatype.is_metatype(number):
            return dns.rdatatype.to_text(number)
    raise ValueError(f"{word[:40]} is not a record type")


def _counter(number: int, match: re.Match[str]) -> str:
    """Return the replacement for `$` or `${OFFSET,WIDTH,BASE}` in $GENERATE."""
    if match[0] == "$$" or match[0][0] == "\\":
        return match[0].removeprefix("$")
    value, width, base = number + int(match[1] or 0), int(match[2] or 0), match[3] or "d"
    if match[0] == "${" or width > MAX_WIDTH:
        raise ValueError(f"$GENERATE needs the form ${{OFFSET,WIDTH,BASE}}, with a width of at most {MAX_WIDTH}")
    if base in "nN":
        nibbles = ".".join(format(value % 2**32, "x" if base == "n" else "X")[::-1])
        return (nibbles + ".0" * width)[: max(width, len(nibbles))]
    return format(value if base == "d" else value % 2**32, f"0{width}{base}")
