"""Records which parts of a block device are written, from the kernel's tracepoint `block_rq_complete`.

Only the program in `live_copy.py` uses this module, so it imports only the standard library.
"""

from __future__ import annotations

import os
import re
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

from nova0.host.virt.lxc.namespaces import run

Range = tuple[int, int]  # These are the offsets of the first byte and of the byte after the last.

INSTANCE_PREFIX = "nova0-copy-"
MAX_RANGES = 100_000
POLL_INTERVAL_S = 0.02
SECTOR_BYTES = 512
_EVENT = "events/block/block_rq_complete"
_LINE = re.compile(rb"block_rq_complete: \d+,\d+ \w+ \(\) (\d+) \+ (\d+) ")
_WRITTEN_SECTORS, _DISCARDED_SECTORS = 6, 13  # These are columns of a device's `stat` file.


def merged(ranges: list[Range], max_count: int) -> list[Range]:
    """Return at most `max_count` sorted, disjoint ranges that cover `ranges`. The smallest gaps are closed first."""
    ranges, gap = sorted(ranges), 0
    while True:
        result: list[Range] = []
        for start, end in ranges:
            if result and start <= result[-1][1] + gap:
                result[-1] = result[-1][0], max(result[-1][1], end)
            else:
                result.append((start, end))
        if len(result) <= max_count:
            return result
        ranges, gap = result, 2 * gap or 4096


class WriteTrace:
    """Traces one device in a private tracing instance, which does not affect other users of tracefs."""

    def __init__(self, device: int, mount_point: Path, cleanup: ExitStack) -> None:
        """Mount tracefs and trace the device until `cleanup` is closed. Raise OSError if the kernel cannot."""
        major, minor = os.major(device), os.minor(device)
        mount_point.mkdir()
        run("mount", "-t", "tracefs", "tracefs", str(mount_point))
        _remove_abandoned(mount_point / "instances")
        (instance := mount_point / f"instances/{INSTANCE_PREFIX}{os.getpid()}").mkdir()
        cleanup.callback(instance.rmdir)
        self._pipe = os.open(instance / "trace_pipe", os.O_RDONLY | os.O_NONBLOCK)
        cleanup.callback(os.close, self._pipe)
        for name, value in {
            "buffer_size_kb": max(256, 16384 // (os.cpu_count() or 1)),  # Each CPU has a buffer.
            "options/context-info": 0,  # The context has the name of a process, which a guest can choose.
            "options/overwrite": 1,  # Only this mode reports lost events in the pipe.
            f"{_EVENT}/filter": f'dev == {major << 20 | minor} && nr_sector > 0 && !(rwbs ~ "R*")',
            f"{_EVENT}/enable": 1,
        }.items():
            (instance / name).write_text(str(value))
        self._statistics = Path(f"/sys/dev/block/{major}:{minor}/stat")
        self._ranges: list[Range] = []
        self._sectors, self._has_gap, self._rest = self._counted_sectors(), False, b""
        self._lock, self._closed = threading.Lock(), threading.Event()
        (reader := threading.Thread(target=self._poll, daemon=True)).start()
        cleanup.callback(reader.join)
        cleanup.callback(self._closed.set)

    def take(self) -> list[Range] | None:
        """Return the ranges that were written or discarded since the last call, or None if some are unknown."""
        with self._lock:
            counted = self._counted_sectors()  # The kernel traces a request before it counts the request's sectors.
            self._read()
            ranges, self._ranges = self._ranges, []
            if self._has_gap or self._sectors < counted:
                self._sectors, self._has_gap = self._counted_sectors(), False
                return None
        return merged(ranges, MAX_RANGES)

    def _counted_sectors(self) -> int:
        columns = self._statistics.read_text().split()
        return int(columns[_WRITTEN_SECTORS]) + int(columns[_DISCARDED_SECTORS])

    def _poll(self) -> None:
        while not self._closed.wait(POLL_INTERVAL_S):
            with self._lock:
                self._read()

    def _read(self) -> None:
        with suppress(BlockingIOError):
            while data := os.read(self._pipe, 1 << 16):
                *lines, self._rest = (self._rest + data).split(b"\n")
                for line in lines:
                    if found := _LINE.match(line):
                        first, count = int(found[1]), int(found[2])
                        self._ranges.append((first * SECTOR_BYTES, (first + count) * SECTOR_BYTES))
                        self._sectors += count
                    else:  # The kernel reports lost events, or has another format.
                        self._has_gap = True
                if len(self._ranges) > MAX_RANGES:
                    self._ranges = merged(self._ranges, MAX_RANGES // 2)


def _remove_abandoned(instances: Path) -> None:
    """Remove the instances of killed programs. The kernel refuses to remove one whose pipe is open."""
    for path in instances.glob(f"{INSTANCE_PREFIX}*"):
        pid = path.name.removeprefix(INSTANCE_PREFIX)
        if pid == str(os.getpid()) or not Path("/proc", pid).exists():
            with suppress(OSError):
                path.rmdir()
