"""Parses a multipart/form-data body without holding its file in memory."""

from __future__ import annotations

import re
from collections.abc import Iterator

from nova0.controller.errors import AwsError

MAX_FIELD_BYTES = 20 << 10  # This limit applies to everything before the file, and again to everything after it.
_BOUNDARY = re.compile(r'(?i)multipart/form-data\s*;.*?\bboundary="?([^";]{1,70})')
_DISPOSITION = re.compile(r"(?im)^content-disposition:(.*)")
_PARAMETER = re.compile(r';\s*(name|filename)=(?:"([^"]*)"|([^\s;]*))')


class Form:
    """A form that has been read up to its file. `fields` has the values before the file, by lowercase name."""

    def __init__(self, content_type: str, pieces: Iterator[bytes]) -> None:
        if not (found := _BOUNDARY.match(content_type)):
            raise AwsError("PreconditionFailed", "A POST request to a bucket must be multipart/form-data.", 412)
        self._delimiter = b"\r\n--" + found[1].encode("latin-1")
        self._pieces, self._buffer, self._field_bytes = pieces, b"\r\n", 0
        self.fields: dict[str, str] = {}
        self._text_until(self._delimiter)
        while (name := (parameters := self._next_part()).get("name", "").lower()) != "file":
            if name in self.fields:
                raise AwsError("InvalidArgument", f"The form has the field {name} twice.")
            self.fields[name] = self._text_until(self._delimiter)
        self.filename = re.split(r"[/\\]", parameters.get("filename", ""))[-1]

    def file(self) -> Iterator[bytes]:
        """Yield the file in pieces, and then skip the rest of the body."""
        yield from self._until(self._delimiter)
        rest = len(self._buffer)
        while rest <= MAX_FIELD_BYTES and (piece := next(self._pieces, b"")):
            rest += len(piece)
        if rest > MAX_FIELD_BYTES:
            raise _malformed(f"more than {MAX_FIELD_BYTES} bytes follow the file")

    def _next_part(self) -> dict[str, str]:
        if self._text_until(b"\r\n").startswith("--"):
            raise AwsError("InvalidArgument", "The form needs a field named file.")
        if not (disposition := _DISPOSITION.search(self._text_until(b"\r\n\r\n"))):
            raise _malformed("a part has no Content-Disposition")
        return {name: quoted or plain for name, quoted, plain in _PARAMETER.findall(disposition[1])}

    def _text_until(self, end: bytes) -> str:
        data = b""
        for piece in self._until(end):
            data += piece
            if self._field_bytes + len(data) > MAX_FIELD_BYTES:
                message = f"The fields before the file can have at most {MAX_FIELD_BYTES} bytes."
                raise AwsError("MaxPostPreDataLengthExceededError", message)
        self._field_bytes += len(data) + len(end)
        if b"\0" in data:
            raise _malformed("a field contains the character NUL")
        try:
            return data.decode()
        except UnicodeError:
            raise _malformed("a field is not valid UTF-8") from None

    def _until(self, end: bytes) -> Iterator[bytes]:
        while (position := self._buffer.find(end)) < 0:
            yield self._buffer[: -len(end)]
            if not (piece := next(self._pieces, b"")):
                raise _malformed("it ends before its last boundary")
            self._buffer = self._buffer[-len(end) :] + piece
        data, self._buffer = self._buffer[:position], self._buffer[position + len(end) :]
        yield data


def _malformed(reason: str) -> AwsError:
    return AwsError("MalformedPOSTRequest", f"The form is invalid: {reason}.")
