"""Streams the body of an S3 request, decodes aws-chunked framing, and verifies signatures and digests."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterator
from typing import Any

from nova0.controller.api.aws import signing
from nova0.controller.api.http import bodies
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.numbers import whole
from nova0.controller.s3 import checksums, files
from nova0.controller.s3.errors import not_implemented
from nova0.controller.s3.tables import FileRow
from nova0.system.threads import let_others

MAX_DOCUMENT_BYTES = 2 << 20
MAX_LINE_BYTES = 1024
MAX_TRAILERS = 4
PIECE_BYTES = 256 << 10
UNSIGNED = "UNSIGNED-PAYLOAD"
_UNSIGNED_CHUNKS, _SIGNED_CHUNKS = "STREAMING-UNSIGNED-PAYLOAD-TRAILER", f"STREAMING-{signing.V4}-PAYLOAD"
_CHUNK_HEADER = re.compile(r"([0-9a-fA-F]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?")
_CHECKSUM = "x-amz-checksum-"
_DECODED_LENGTH = "x-amz-decoded-content-length"


class Body:
    """The body of one request. `algorithm` names the additional checksum that the client sends, if any."""

    def __init__(self, environ: dict[str, Any], headers: dict[str, str], signature: signing.Signature | None) -> None:
        self._environ, self._headers, self._signature = environ, headers, signature
        self._hash = self._headers.get("x-amz-content-sha256", UNSIGNED)
        self._trailers: dict[str, str] = {}
        names = {*self._headers, self._headers.get("x-amz-trailer", "").lower()}
        sent = {name.removeprefix(_CHECKSUM).upper() for name in names if name.startswith(_CHECKSUM)}
        sent -= {"ALGORITHM", "MODE", "TYPE"}
        if len(sent) > 1:
            raise AwsError("InvalidRequest", "A request can have only one x-amz-checksum header.")
        self.algorithm = checked_algorithm(sent.pop() if sent else "")

    @property
    def checksum(self) -> str:
        name = _CHECKSUM + self.algorithm.lower()
        return self._headers.get(name) or self._trailers.get(name, "")

    def content(self) -> files.Content:
        """Return the data of an object or a part. Its length must be declared."""
        name = _DECODED_LENGTH if self._hash.startswith("STREAMING-") else "content-length"
        self._check_framing()
        length = whole(self._headers.get(name, ""), most=1 << 62)
        if length is None:
            raise AwsError("MissingContentLength", f"The header {name} is required.", 411)
        return files.Content(pieces=self._exactly(length), length=length, verify=self.verify_file)

    def document(self, *, has_checksum: bool = True, max_bytes: int = MAX_DOCUMENT_BYTES) -> bytes:
        """Read a small body. `has_checksum` is False if the checksum header is about something else."""
        self._check_framing()
        data = bytearray()
        too_large = AwsError("MaxMessageLengthExceeded", f"This document can have at most {max_bytes} bytes.")
        if (bodies.declared_length(self._environ) or 0) > max_bytes:
            raise too_large
        for piece in self._pieces():
            data += piece
            if len(data) > max_bytes:
                raise too_large
        checksum = checksums.Checksum(self.algorithm)
        checksum.update(bytes(data))
        self._verify(hashlib.md5(data, usedforsecurity=False).digest(), checksum.value() if has_checksum else None)
        return bytes(data)

    def _check_framing(self) -> None:
        """Refuse a request whose headers disagree on whether the body has aws-chunked framing."""
        headers = self._headers
        if self._hash.startswith("STREAMING-"):
            return
        is_framed = _DECODED_LENGTH in headers or "aws-chunked" in headers.get("content-encoding", "").lower()
        # Framing adds bytes, so a body whose two lengths are equal has none.
        if is_framed and headers.get(_DECODED_LENGTH, "unknown") != headers.get("content-length"):
            raise AwsError("InvalidRequest", "An aws-chunked body needs a STREAMING value in x-amz-content-sha256.")

    def verify_file(self, row: FileRow) -> None:
        self._verify(bytes.fromhex(row.etag), row.checksum)

    def _verify(self, md5: bytes, checksum: str | None) -> None:
        if (expected := self._headers.get("content-md5")) is not None:
            if not re.fullmatch("[A-Za-z0-9+/]{22}==", expected):
                raise AwsError("InvalidDigest", "Content-MD5 is not an MD5 digest in base64.")
            if base64.b64decode(expected) != md5:
                raise AwsError("BadDigest", "Content-MD5 does not match the data that was received.")
        if self.algorithm and checksum not in (None, self.checksum):
            raise AwsError("BadDigest", f"The {self.algorithm} checksum does not match the data that was received.")

    def _exactly(self, length: int) -> Iterator[bytes]:
        for piece in self._pieces():
            if (length := length - len(piece)) < 0:
                break
            yield piece
        if length:
            raise _incomplete("it does not have the declared length")

    def _pieces(self) -> Iterator[bytes]:
        if self._hash == UNSIGNED:
            yield from self._raw()
        elif self._hash.startswith("STREAMING-"):
            yield from self._dechunked()
        else:
            digest = hashlib.sha256()
            for piece in self._raw():
                digest.update(piece)
                yield piece
            if digest.hexdigest() != self._hash.lower():
                raise AwsError("XAmzContentSHA256Mismatch", "x-amz-content-sha256 does not match the body.")

    def _raw(self) -> Iterator[bytes]:
        try:
            yield from bodies.stream(self._environ, bodies.declared_length(self._environ))
        except ApiError as error:
            raise (_incomplete("the connection ended early") if error.code == 400 else error) from None

    def _dechunked(self) -> Iterator[bytes]:
        if self._hash not in (_UNSIGNED_CHUNKS, _SIGNED_CHUNKS, f"{_SIGNED_CHUNKS}-TRAILER"):
            raise not_implemented(f"x-amz-content-sha256: {self._hash}")
        source, output, size = _Source(self._raw()), bytearray(), -1
        signature = None if self._hash == _UNSIGNED_CHUNKS else self._signature
        while size:
            if not (header := _CHUNK_HEADER.fullmatch(source.line())):
                raise _incomplete("a chunk header is invalid")
            size, digest = int(header[1], 16), hashlib.sha256()
            for piece in source.take(size):
                output += piece
                if signature:
                    digest.update(piece)
                if len(output) >= PIECE_BYTES:
                    yield bytes(output)
                    output.clear()
            if signature:
                signature = signature.following("PAYLOAD", hashlib.sha256().hexdigest(), digest.hexdigest())
                if not signing.matches(header[2] or "", signature.value):
                    raise signing.mismatch()
            if size and source.line():
                raise _incomplete("a chunk is longer than its header says")
            let_others()
        self._read_trailers(source, signature if self._hash.endswith("-TRAILER") else None)
        yield bytes(output)

    def _read_trailers(self, source: _Source, signature: signing.Signature | None) -> None:
        lines = (source.line().partition(":") for _ in range(2 * MAX_TRAILERS))
        self._trailers = {name.lower(): value.strip() for name, _, value in lines if name}
        given = self._trailers.pop("x-amz-trailer-signature", "")
        if signature:
            text = "".join(f"{name}:{value}\n" for name, value in sorted(self._trailers.items()))
            expected = signature.following("TRAILER", hashlib.sha256(text.encode()).hexdigest())
            if not signing.matches(given, expected.value):
                raise signing.mismatch()


class _Source:
    """Splits a stream of pieces into lines and runs of bytes."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces, self._buffer = pieces, bytearray()

    def line(self) -> str:
        """Return the next line without its ending, or "" at the end of the stream."""
        while (end := self._buffer.find(b"\n", 0, MAX_LINE_BYTES)) < 0:
            if len(self._buffer) >= MAX_LINE_BYTES:
                raise _incomplete("a line of its chunk framing is too long")
            self._buffer += next(self._pieces, b"\n")
        text = self._buffer[:end].decode("latin-1").removesuffix("\r")
        del self._buffer[: end + 1]
        return text

    def take(self, count: int) -> Iterator[bytearray]:
        while count:
            if not self._buffer:
                self._buffer += next(self._pieces, b"")
            if not (piece := self._buffer[:count]):
                raise _incomplete("a chunk is shorter than its header says")
            del self._buffer[:count]
            count -= len(piece)
            yield piece


def checked_algorithm(name: str) -> str:
    if name.upper() not in ("", *checksums.ALGORITHMS):
        raise not_implemented(f"the checksum {name}")
    return name.upper()


def _incomplete(reason: str) -> AwsError:
    return AwsError("IncompleteBody", f"The request body is incomplete: {reason}.")
