"""The body of an HTTP request: a length, or chunks; read as it comes, and no further than its end."""

from __future__ import annotations

from collections.abc import Callable
from typing import BinaryIO

import gevent
import h11

from nova0.controller.api.http.http_head import Head, is_strict

ASIDE_MOST_BYTES = 16 * 1024  # chunk extensions and trailers of one body together
TURN_AFTER = 64  # reads; then others have a turn, for a client that sends fast never makes us wait


class BadBody(OSError):
    """Cut short, or chunks that are none. Where the next request begins can't be known any more."""


class Body:
    """`wsgi.input` of one request. `go_on` tells a client that waits for "100 Continue" to send."""

    def __init__(self, source: BinaryIO, head: Head, go_on: Callable[[], None] | None) -> None:
        length, chunked, self._parser = head.length, head.chunked, head.parser
        self._source, self._chunked, self._go_on = source, chunked, go_on
        self._left = 0 if chunked else length or 0  # of the body, or of the present chunk
        self._aside = ASIDE_MOST_BYTES
        self._reads = 0
        self.done = not chunked and not length
        self.broken = False

    @property
    def expected(self) -> int | None:
        """Bytes still to come; None where the client did not say."""
        return None if self._chunked and not self.done else self._left

    @property
    def waits_for_leave(self) -> bool:
        """The client was not yet told to go on: it may send the body, or never."""
        return self._go_on is not None

    def read(self, size: int = -1) -> bytes:
        """What has come, `size` bytes at most; b"" at the end. Raises BadBody, and OSError when the client is gone."""
        if self.done or size == 0:
            return b""
        if self._go_on is not None:
            go_on, self._go_on = self._go_on, None
            go_on()
        try:
            if self._chunked and self._left == 0 and not self._next_chunk():
                self.done = True
                return b""
            piece = self._source.read1(self._left if size < 0 else min(size, self._left))  # type: ignore[attr-defined]
            if not piece:
                raise BadBody(f"{self._left} bytes are missing")
        except BaseException:
            self.broken = True
            raise
        self._left -= len(piece)
        if self._chunked:
            self._parse(piece)
        else:
            self.done = not self._left
        self._take_turns()
        return bytes(piece)

    def _discard(self) -> None:
        """pywsgi calls this after each request; what is left to read is the handler's to decide."""

    def _next_chunk(self) -> bool:
        """Read up to the data of the next chunk, or return False at the end of the body.

        The framing goes to h11 line by line, so that nothing of the next request is read.
        """
        in_trailers = False
        while True:
            self._take_turns()
            line = self._source.readline(self._aside + 32)
            if not is_strict(line):
                raise BadBody("a chunk header or a trailer is invalid")
            size, mark, extension = line[:-2].partition(b";")
            if mark and not in_trailers:  # RFC 9112 allows whitespace before an extension, but h11 does not.
                line = size.rstrip() + mark + extension + b"\r\n"
            if isinstance(self._parse(line), h11.EndOfMessage):
                return False
            self._spend(len(line if in_trailers else mark + extension))
            if size and not in_trailers:
                self._left = int(size, 16)
                if self._left:
                    return True
                in_trailers = True

    def _parse(self, data: bytes) -> object:
        self._parser.receive_data(data)
        try:
            return self._parser.next_event()
        except h11.RemoteProtocolError as error:
            raise BadBody(str(error).partition(":")[0]) from None

    def _spend(self, count: int) -> None:
        self._aside -= count
        if self._aside < 0:
            raise BadBody("chunk extensions or trailers are too long")

    def _take_turns(self) -> None:
        self._reads += 1
        if self._reads % TURN_AFTER == 0:
            gevent.sleep(0)
