"""Reads the head of an HTTP request with h11, and refuses the ambiguous forms that h11 tolerates.

A proxy and this server must agree on where a request ends (RFC 9112, 6.3), or requests can be smuggled.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import BinaryIO
from urllib.parse import quote, urlsplit

import h11

LINE_MOST_BYTES = 8191  # the request line; from 8192 on gevent would refuse it, without saying why
HEAD_MOST_BYTES = 32 * 1024  # all header fields together
FIELDS_MOST = 100
LENGTH_MOST_DIGITS = 19

_STRICT_LINE = re.compile(rb"(?![ \t])[\t -~\x80-\xff]*\r\n")
_REQUEST_LINE = re.compile(r".* HTTP/[0-9]\.[0-9]\r\n")
_NAME_AND_PORT = re.compile(r"(?:[A-Za-z0-9\-._~%!$&'()*+,;=]+|\[[0-9A-Fa-f:.]+\])(?::[0-9]{0,5})?")
_ONCE = {b"host", b"content-length", b"transfer-encoding", b"content-type", b"expect"}


class BadRequest(Exception):
    """The request can't be read: the answer is `status` with the message, and the connection closes."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status, self.message = status, message


@dataclass
class Head:
    """`path` and `query` as sent; `fields` in order, names in lower case. `length`: of the body, None when chunked
    or without one. `keep`: the connection may be used again."""

    method: str
    path: str
    query: str
    version: str
    parser: h11.Connection
    fields: list[tuple[str, str]] = field(default_factory=list)
    length: int | None = None
    chunked: bool = False
    keep: bool = True
    asks_to_go_on: bool = False  # Expect: 100-continue

    def get(self, name: str) -> str | None:
        """The first value under that name (lower case)."""
        return next((value for known, value in self.fields if known == name), None)


def is_strict(line: bytes) -> bool:
    """Return whether a line ends in CRLF, has no control characters and does not continue the previous line."""
    return _STRICT_LINE.fullmatch(line) is not None


def read_head(request_line: str, lines: BinaryIO) -> Head:
    """Parse the request line and the header fields that follow it in `lines`. Raise BadRequest or OSError."""
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(_checked_request_line(request_line))
    block, once = _read_fields(lines)
    _check_framing(once.get(b"content-length"), once.get(b"transfer-encoding"), request_line.endswith("1.1\r\n"))
    parser.receive_data(block)
    try:
        request = parser.next_event()
    except h11.RemoteProtocolError as error:  # After the colon, h11 quotes the line, which may contain a token.
        raise BadRequest(400, f"The request is malformed: {str(error).partition(':')[0]}.") from None
    assert isinstance(request, h11.Request)
    method, target, version = request.method.decode(), request.target.decode(), "HTTP/" + request.http_version.decode()
    fields = [(name.decode().lower(), value.decode("latin-1")) for name, value in request.headers.raw_items()]
    if b"host" in once and not _is_authority(once[b"host"]):
        raise BadRequest(400, "The Host header must be a name or address with an optional port.")
    if "#" in target:
        raise BadRequest(400, "The request target has characters that must be percent-encoded.")
    if target == "*" and method == "OPTIONS":
        target = "/"
    elif not target.startswith("/"):
        authority, target = _absolute(target)
        fields = [(name, authority if name == "host" else value) for name, value in fields]
    path, _, query = target.partition("?")
    length = int(once[b"content-length"]) if b"content-length" in once else None
    head = Head(method, path, query, version, parser, fields, length, chunked=b"transfer-encoding" in once)
    options = [word.strip().lower() for name, value in fields if name == "connection" for word in value.split(",")]
    head.keep = version == "HTTP/1.1" and "close" not in options
    if b"expect" in once and version == "HTTP/1.1":
        if once[b"expect"].lower() != "100-continue":
            raise BadRequest(417, "The header Expect can only be 100-continue.")
        head.asks_to_go_on = head.chunked or bool(length)
    return head


def _checked_request_line(line: str) -> bytes:
    """Refuse other protocols before any headers are awaited, and percent-encode the non-ASCII bytes of the target."""
    if len(line) >= LINE_MOST_BYTES and not line.endswith("\n"):
        raise BadRequest(414, f"The request line, including path and query, must not exceed {LINE_MOST_BYTES} bytes.")
    if not _REQUEST_LINE.fullmatch(line):
        raise BadRequest(400, "The request line must be METHOD TARGET HTTP/1.1, followed by CRLF.")
    if line[-5:-2] not in ("1.1", "1.0"):
        raise BadRequest(505, "Only HTTP/1.1 and HTTP/1.0 are supported.")
    if not line.isascii():
        method, space, rest = line.partition(" ")
        line = method + space + quote(rest.encode("latin-1"), safe=bytes(range(128)))
    return line.encode("latin-1")


def _absolute(target: str) -> tuple[str, str]:
    """(host[:port], path?query) of http://host/path."""
    scheme, mark, rest = target.partition("://")
    if not mark or scheme.lower() not in ("http", "https"):
        raise BadRequest(400, "The request target must be a path, or http://HOST/PATH.")
    end = min((at for at in (rest.find("/"), rest.find("?")) if at >= 0), default=len(rest))
    authority, target = rest[:end], rest[end:]
    if not _is_authority(authority):
        raise BadRequest(400, "The host in the request target is invalid.")
    return authority, target if target.startswith("/") else "/" + target


def _is_authority(text: str) -> bool:
    if not _NAME_AND_PORT.fullmatch(text):
        return False
    try:
        port = urlsplit("//" + text).port
    except ValueError:
        return False
    return port is None or port > 0


def _read_fields(lines: BinaryIO) -> tuple[bytes, dict[bytes, str]]:
    """Return the raw header block and the values of the fields that may occur only once, which h11 would merge."""
    block: list[bytes] = []
    once: dict[bytes, str] = {}
    left = HEAD_MOST_BYTES
    while True:
        line = lines.readline(left + 1)
        left -= len(line)
        if left < 0 or len(block) > FIELDS_MOST:
            raise BadRequest(431, f"Headers must not exceed {HEAD_MOST_BYTES} bytes or {FIELDS_MOST} fields.")
        block.append(line)
        if line == b"\r\n":
            return b"".join(block), once
        if not is_strict(line):
            raise BadRequest(400, "A header line must end in CRLF, and have no leading space or control character.")
        name, _, value = line.partition(b":")
        if (name := name.lower()) in once:
            raise BadRequest(400, f"The header {name.decode()} must not be sent more than once.")
        if name in _ONCE:
            once[name] = value.strip().decode("latin-1")


def _check_framing(length: str | None, coding: str | None, is_http_1_1: bool) -> None:
    if coding is not None:
        if length is not None:
            raise BadRequest(400, "Content-Length and Transfer-Encoding contradict each other: send one.")
        if not is_http_1_1:
            raise BadRequest(400, "HTTP/1.0 does not support Transfer-Encoding.")
        if coding.lower() != "chunked":
            known = {word.strip() for word in coding.lower().split(",")} <= {"chunked", "identity", ""}
            raise BadRequest(400 if known else 501, "Transfer-Encoding must have the single value chunked.")
    elif length is not None and not (length.isascii() and length.isdigit() and len(length) <= LENGTH_MOST_DIGITS):
        raise BadRequest(400, f"Content-Length must be a number of up to {LENGTH_MOST_DIGITS} digits.")
