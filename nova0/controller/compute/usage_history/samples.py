"""Turns the counters of a server, a volume or a host into samples, and keeps the recent ones in memory."""

from __future__ import annotations

import math
import struct
import time
from collections.abc import Iterable
from typing import Any

from nova0.controller.compute.usage_history.archive import Row
from nova0.objects.diagnostics import FileSystem, GuestCounters

MAX_SAMPLES = 60
_SUMS = ("disk_read_bytes", "disk_write_bytes", "net_rx_bytes", "net_tx_bytes")
BASIC_VALUES = ("cpu_percent", "memory_mib", *(f"{name}_per_s" for name in _SUMS))
ALL_VALUES = (*BASIC_VALUES, "disk_used_bytes", "disk_total_bytes")
_SAMPLE = struct.Struct(f"d{len(ALL_VALUES)}f")


class Ring:
    """The recent samples of one object, and the counters from which the next rates are computed."""

    __slots__ = ("_samples", "counters", "host", "sampled_at", "save_at", "unsaved")

    def __init__(self, save_at: float = math.inf) -> None:
        self._samples = b""
        self.unsaved = 0  # This many of the newest samples are not in the file yet.
        self.save_at, self.sampled_at = save_at, -math.inf  # These times are of the monotonic clock.
        self.host = ""
        self.counters: GuestCounters | None = None

    def add(self, host: str, counters: GuestCounters, at: float | None = None) -> None:
        now = at or time.monotonic()
        before, seconds = self.counters, now - self.sampled_at
        if not before or host != self.host or seconds <= 0 or (counters.cpu_ns or math.inf) < (before.cpu_ns or 0):
            before = GuestCounters()  # Another process runs the guest, and its counters began again.
        has_same_disks = len(before.volumes) == len(counters.volumes)  # A new device may bring earlier counts.
        self.host, self.sampled_at, self.counters = host, now, counters

        def rate(name: str) -> float:
            new, old = getattr(counters, name), getattr(before, name)
            is_known = new is not None and old is not None and new >= old
            return (new - old) / seconds if is_known and (has_same_disks or "disk" not in name) else math.nan

        busy = rate("cpu_ns") / 1e7 / max(counters.vcpus, 1)
        memory = math.nan if counters.memory_mib is None else counters.memory_mib
        used = space(counters.file_systems) or (math.nan, math.nan)
        sample = _SAMPLE.pack(time.time(), 100.0 if busy > 100 else busy, memory, *map(rate, _SUMS), *used)
        self._samples = self._samples[-(MAX_SAMPLES - 1) * _SAMPLE.size :] + sample
        self.unsaved = min(self.unsaved + 1, MAX_SAMPLES)

    def rows(self, newest: int = MAX_SAMPLES) -> list[Row]:
        return list(_SAMPLE.iter_unpack(self._samples[-newest * _SAMPLE.size :])) if newest else []

    def keep(self, newest: int) -> None:
        self._samples = self._samples[-newest * _SAMPLE.size :]


def space(file_systems: Iterable[FileSystem]) -> tuple[int, int] | None:
    """Return the used and the total bytes of an object's own file systems. A data volume has its own history."""
    own = [one for one in file_systems if one.is_root or not one.attachment_id]
    return (sum(one.used_bytes for one in own), sum(one.total_bytes for one in own)) if own else None


def of_volume(counters: GuestCounters, attachment_id: str) -> GuestCounters | None:
    """Return the part of a server's counters that belongs to one of its volumes."""
    mounted = tuple(
        FileSystem(one.path, one.used_bytes, one.total_bytes)
        for one in counters.file_systems
        if one.attachment_id == attachment_id
    )
    for id, read, written in counters.volumes:
        if id == attachment_id:
            return GuestCounters(disk_read_bytes=read, disk_write_bytes=written, file_systems=mounted)
    return None


def view(row: Row, names: tuple[str, ...] = ALL_VALUES) -> dict[str, Any]:
    """Return a sample as the API shows it."""
    values = zip(names, row[1:], strict=False)
    return {"at": round(row[0], 3)} | {name: None if math.isnan(one) else round(one, 2) for name, one in values}
