"""The additional checksums of S3. Their values are big-endian digests in base64."""

from __future__ import annotations

import base64
import hashlib
import zlib
from collections.abc import Sequence
from functools import cache
from typing import Any

_CRCS = {"CRC32": ("CRC32", 4), "CRC32C": ("CRC32C", 4), "CRC64NVME": ("CRC64-NVME", 8)}  # The model and its bytes.
HASHES = ("MD5", "SHA1", "SHA256", "SHA512")
ALGORITHMS = (*_CRCS, *HASHES)


class Checksum:
    """Computes one checksum incrementally. For the algorithm "", the value is empty."""

    def __init__(self, algorithm: str) -> None:
        self._algorithm, self._crc = algorithm, 0
        self._hash = hashlib.new(algorithm.lower(), usedforsecurity=False) if algorithm in HASHES else None

    def update(self, data: bytes) -> None:
        if self._hash:
            self._hash.update(data)
        elif self._algorithm == "CRC32":
            self._crc = zlib.crc32(data, self._crc)
        elif self._algorithm:
            self._crc = _model(self._algorithm).calc(data, self._crc)

    def value(self) -> str:
        if self._hash:
            return base64.b64encode(self._hash.digest()).decode()
        return _encoded(self._algorithm, self._crc) if self._algorithm else ""


def of_parts(algorithm: str, parts: Sequence[tuple[str, int]], *, composite: bool) -> str:
    """Return the checksum of a multipart object, given the checksum and the size of each part."""
    if not algorithm:
        return ""
    if composite:
        checksum = Checksum(algorithm)
        checksum.update(b"".join(base64.b64decode(value) for value, _ in parts))
        return f"{checksum.value()}-{len(parts)}"
    crc = 0
    for value, size in parts:
        crc = _model(algorithm).combine(crc, int.from_bytes(base64.b64decode(value)), size)
    return _encoded(algorithm, crc)


def _encoded(algorithm: str, crc: int) -> str:
    return base64.b64encode(crc.to_bytes(_CRCS[algorithm][1])).decode()


@cache
def _model(algorithm: str) -> Any:
    import anycrc

    return anycrc.Model(_CRCS[algorithm][0])
