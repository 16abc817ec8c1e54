"""Parses XML from another party, in time and memory that are proportional to its size.

ElementTree's own parser is not suitable, because it copies the namespace URI into every distinct name.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

MAX_ATTRIBUTES = 32  # This limit is for one element.
PIECE_BYTES = 8192
_NAME = re.compile(r"(?:[A-Za-z_][A-Za-z0-9_.-]{0,63}:)?([A-Za-z_][A-Za-z0-9_.-]{0,63})")


def parse(data: bytes, *, max_nodes: int, max_depth: int, pause: Callable[[], None] = lambda: None) -> Element:
    """Return the tree of a UTF-8 document, without namespace prefixes and declarations.

    Raise ValueError if the document is malformed, has a DTD or exceeds a limit. `max_nodes` counts elements and
    attributes. `pause` is called after each piece of the input, so that the caller can yield to its event loop.
    """
    if b"\0" in data:  # Expat would otherwise recognize UTF-16.
        raise ValueError("it contains the character NUL")
    builder = _Builder(max_nodes, max_depth)
    parser = expat.ParserCreate("utf-8", intern=None)
    parser.buffer_text = True
    parser.StartElementHandler, parser.EndElementHandler = builder.start, builder.end
    parser.CharacterDataHandler, parser.DefaultHandlerExpand = builder.text, builder.skip
    parser.StartDoctypeDeclHandler = _refuse_dtd
    try:
        for start in range(0, len(data), PIECE_BYTES):
            builder.has_advanced = False
            parser.Parse(piece := data[start : start + PIECE_BYTES], False)
            # Expat reports a tag only when it is complete, which is too late to limit the work on a huge one.
            if len(piece) == PIECE_BYTES and not builder.has_advanced:
                raise ValueError(f"a tag or a comment is longer than {PIECE_BYTES} bytes")
            pause()
        parser.Parse(b"", True)
    except expat.ExpatError as error:
        raise ValueError(str(error)) from None
    return builder.tree.close()


class _Builder:
    """Builds the tree from Expat's events, and enforces the limits while it grows."""

    def __init__(self, max_nodes: int, max_depth: int) -> None:
        self.tree, self.has_advanced = TreeBuilder(), False
        self._max_nodes, self._max_depth, self._nodes = max_nodes, max_depth, 0
        self._open: list[str] = []

    def start(self, name: str, attributes: dict[str, str]) -> None:
        self.has_advanced = True
        if len(attributes) > MAX_ATTRIBUTES:
            raise ValueError(f"an element has more than {MAX_ATTRIBUTES} attributes")
        kept = {_local(key): value for key, value in attributes.items() if "xmlns" not in key.split(":")}
        self._nodes += 1 + len(kept)
        if self._nodes > self._max_nodes:
            raise ValueError(f"it has more than {self._max_nodes} elements and attributes")
        if len(self._open) == self._max_depth:
            raise ValueError(f"it is too deeply nested, with more than {self._max_depth} levels")
        self._open.append(_local(name))
        self.tree.start(self._open[-1], kept)

    def end(self, name: str) -> None:
        self.has_advanced = True
        self.tree.end(self._open.pop())

    def text(self, text: str) -> None:
        self.has_advanced = True
        self.tree.data(text)

    def skip(self, text: str) -> None:
        self.has_advanced = True


def _local(name: str) -> str:
    if not (found := _NAME.fullmatch(name)):
        raise ValueError("a name is invalid or longer than 64 characters")
    return found[1]


def _refuse_dtd(*declaration: object) -> None:
    raise ValueError("it has a DTD")
