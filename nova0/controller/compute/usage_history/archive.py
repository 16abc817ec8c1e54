"""Stores the history of one object in a round-robin file of a fixed size.

The file has one ring of records for each range. A record names its period and has a checksum, so the file needs neither
a header nor a write position, and a record that is damaged or from another time is simply absent.
"""

from __future__ import annotations

import math
import os
import struct
import zlib
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

VALUES = 8
Row = Sequence[float]  # A row has a time in seconds since the epoch, and then the values. NaN means unknown.
_BODY = struct.Struct(f"<I{VALUES}f{VALUES}H")  # The period's number, the averages, and the samples in each average.
_RECORD_BYTES = _BODY.size + 4
_MAX_COUNT = 0xFFFF


class Range(NamedTuple):
    step_s: int
    records: int
    first: int  # This is the position of its first record in the file.

    @property
    def span_s(self) -> int:
        return self.step_s * self.records


RANGES = {
    "hour": Range(60, 60, 0),
    "day": Range(300, 288, 60),
    "week": Range(1800, 336, 348),
    "month": Range(7200, 372, 684),
    "year": Range(43200, 732, 1056),
}
FILE_BYTES = sum(one.records for one in RANGES.values()) * _RECORD_BYTES


class _Average:
    __slots__ = ("counts", "means")

    def __init__(self, record: bytes, period: int) -> None:
        """Begin with the record's contents if it is intact and belongs to this period."""
        body = record[: _BODY.size]
        self.means, self.counts = [math.nan] * VALUES, [0] * VALUES
        if len(record) == _RECORD_BYTES and record[_BODY.size :] == _checksum(body):
            found, *numbers = _BODY.unpack(body)
            if found == period:
                self.means, self.counts = numbers[:VALUES], numbers[VALUES:]

    def add(self, rows: Iterable[Row]) -> _Average:
        for row in rows:
            for index, value in enumerate(row[1:]):
                if math.isfinite(value):
                    mean = self.means[index] if self.counts[index] else 0.0
                    count = self.counts[index] = min(self.counts[index] + 1, _MAX_COUNT)
                    self.means[index] = mean + (value - mean) / count
        return self

    def record(self, period: int) -> bytes:
        body = _BODY.pack(period, *self.means, *self.counts)
        return body + _checksum(body)


def append(path: Path, rows: Sequence[Row]) -> None:
    """Add samples to the averages of every range, without waiting for the disk. Raise OSError."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_RANDOM)  # Read-ahead makes large pages, which are written whole.
        if os.fstat(file).st_size != FILE_BYTES:
            os.ftruncate(file, FILE_BYTES)
        for one in RANGES.values():
            for period, some in _by_period(rows, one).items():
                offset = (one.first + period % one.records) * _RECORD_BYTES
                average = _Average(os.pread(file, _RECORD_BYTES, offset), period).add(some)
                os.pwrite(file, average.record(period), offset)
    finally:
        os.close(file)


def read(path: Path, wanted: Range, now: float, unsaved: Sequence[Row] = ()) -> list[Row]:
    """Return the averages of a range, oldest first, each with the start of its period. Raise OSError."""
    try:
        with open(path, "rb", buffering=0) as file:
            data = os.pread(file.fileno(), wanted.records * _RECORD_BYTES, wanted.first * _RECORD_BYTES)
    except (FileNotFoundError, NotADirectoryError):
        data = b""
    found: list[Row] = []
    last, recent = int(now // wanted.step_s), _by_period(unsaved, wanted)
    for period in range(last - wanted.records + 1, last + 1):
        offset = period % wanted.records * _RECORD_BYTES
        average = _Average(data[offset : offset + _RECORD_BYTES], period).add(recent.get(period, ()))
        if any(average.counts):
            found.append((period * wanted.step_s, *average.means))
    return found


def _by_period(rows: Sequence[Row], wanted: Range) -> dict[int, list[Row]]:
    found: dict[int, list[Row]] = {}
    for row in rows:
        found.setdefault(int(row[0] // wanted.step_s), []).append(row)
    return found


def _checksum(body: bytes) -> bytes:
    return zlib.crc32(body).to_bytes(4, "little")
