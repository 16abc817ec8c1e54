"""A running guest's counters, since its hypervisor started it, under the names of Nova's diagnostics; and what is found
of a host's machine."""

from __future__ import annotations

import os
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.objects.fields import Count, Line, Mac, Name, Seconds, Uuid, Word, one_line
from nova0.trace.spans import MOST_SPANS

MAX_BYTES = 1 << 62
MAX_FILE_SYSTEMS, MAX_PATH_LENGTH = 32, 100
Counter = Annotated[int, Meta(ge=0, le=MAX_BYTES)]
Busy = Annotated[float, Meta(ge=0, le=1 << 20)]
CheckState = Literal["ok", "warning", "failed", "skipped"]
MOST_CHECKS = 500


class NicCounters(msgspec.Struct, frozen=True, kw_only=True):
    """`rx` is what the guest received, `tx` what it sent."""

    mac_address: Mac
    rx_octets: Counter = 0
    rx_packets: Counter = 0
    rx_errors: Counter = 0
    rx_drop: Counter = 0
    tx_octets: Counter = 0
    tx_packets: Counter = 0
    tx_errors: Counter = 0
    tx_drop: Counter = 0


class DiskCounters(msgspec.Struct, frozen=True, kw_only=True):
    read_bytes: Counter = 0
    read_requests: Counter = 0
    write_bytes: Counter = 0
    write_requests: Counter = 0


def shown_path(path: str) -> str:
    """Return a guest's mount point as one short, printable line."""
    return one_line("".join(filter(str.isprintable, path[:MAX_PATH_LENGTH])))


class FileSystem(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The space of a mounted file system. As in `df`, the total excludes the blocks that are reserved for root."""

    path: Name
    used_bytes: Counter
    total_bytes: Counter
    attachment_id: Uuid | None = None  # The file system is on the volume of this attachment.
    can_grow: bool = True  # This is false if it is read-only, or may be.

    @classmethod
    def of(cls, path: str, space: os.statvfs_result, attachment_id: str | None = None) -> FileSystem:
        used, is_writable = (space.f_blocks - space.f_bfree) * space.f_frsize, not space.f_flag & os.ST_RDONLY
        return cls(shown_path(path), used, used + space.f_bavail * space.f_frsize, attachment_id, is_writable)

    @property
    def is_root(self) -> bool:
        return self.path in ("/", "C:\\")


class GuestCounters(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """Sums over all of a guest's processors, disks and interfaces, and the memory that it takes now. None: unknown."""

    vcpus: Count = 1
    cpu_ns: Counter | None = None
    memory_mib: Count | None = None
    disk_read_bytes: Counter | None = None
    disk_write_bytes: Counter | None = None
    net_rx_bytes: Counter | None = None
    net_tx_bytes: Counter | None = None
    file_systems: Annotated[tuple[FileSystem, ...], Meta(max_length=MAX_FILE_SYSTEMS)] = ()
    # Each volume has the ID of its attachment, the bytes read and the bytes written.
    volumes: Annotated[tuple[tuple[Uuid, Counter, Counter], ...], Meta(max_length=1024)] = ()


CountersOfGuests = Annotated[dict[Uuid, GuestCounters], Meta(max_length=20_000)]
Nics = Annotated[dict[Word, NicCounters], Meta(max_length=256)]  # by tap
MAX_BANDWIDTH_REPORT = 500
NicsOfGuests = Annotated[dict[Uuid, Nics], Meta(max_length=MAX_BANDWIDTH_REPORT)]


class GuestLoad(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    cpus: Busy = 0.0  # The number of CPUs that the guest keeps busy.
    memory_mb: Count = 0


class HostLoad(msgspec.Struct, frozen=True, kw_only=True):
    """The measured load of a whole machine, including the programs that are not guests."""

    cpu_percent: Annotated[float, Meta(ge=0, le=100)]
    memory_used_mb: Count  # This excludes the caches that the kernel can reclaim.
    guests: Annotated[dict[Uuid, GuestLoad], Meta(max_length=20_000)] = {}


class Diagnostics(msgspec.Struct, frozen=True, kw_only=True):
    driver: Word
    hypervisor: Word
    memory_mb: Count
    memory_used_mb: Count
    cpu_times_ns: Annotated[list[Counter], Meta(max_length=4096)] = []
    disks: Annotated[dict[Word, DiskCounters], Meta(max_length=256)] = {}  # by device, as vda
    nics: Nics = {}
    uptime_s: Count = 0


class HostSpan(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that a host did for a request. It bears no time of day, for clocks differ."""

    parent: Count | None  # the index of the span that it is within; None: it answers `call`
    call: Word
    lane: Annotated[str, msgspec.Meta(pattern=r"\A(?:agent|hypervisor|conductor|mesh)\Z")]
    name: Word
    count: Count
    start_s: Seconds  # since its call came
    duration_s: Seconds | None  # None: under way
    error: Word  # the class of one


class HostSpans(msgspec.Struct, frozen=True, kw_only=True):
    """A host's part of a request; `dropped`: how many more there were."""

    spans: Annotated[list[HostSpan], msgspec.Meta(max_length=MOST_SPANS)]
    dropped: Count


class Check(msgspec.Struct, frozen=True, kw_only=True):
    """One finding of `nova0 doctor`; `failed`: it keeps servers from running there."""

    name: Line
    state: CheckState
    text: Line
    remedy: Line | None = None


Checks = Annotated[list[Check], Meta(max_length=MOST_CHECKS)]
