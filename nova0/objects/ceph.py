"""Defines the messages between the controller and the hosts of the Ceph add-on."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects.fields import Count, HostName, Ipv4, Line, PathPart, Size, Uuid

POOL = "replicated"  # This is the name of nova0's pool and of its volume type.
COPIES = 3
MIN_SIZE_GB, MAX_SIZE_GB = 4, 1 << 17
MAX_MEMBERS = 64
USABLE_SHARE = 0.85  # Ceph warns above this share of a disk, and it stops all writes at 95 %.

Key = Annotated[str, Meta(pattern=r"\A[A-Za-z0-9+/]{38}==\Z")]
DiskPath = Annotated[str, Meta(pattern=r"\A(?:/[^\x00-\x1f\x7f]*)?\Z", max_length=255)]
Lines = Annotated[tuple[Line, ...], Meta(max_length=32)]


class CephMember(msgspec.Struct, frozen=True, kw_only=True):
    """One disk on one host. `id` is also the UUID of its OSD, so a replaced disk is another member."""

    id: Uuid
    host: HostName
    disk: DiskPath = ""  # It is a block device or a directory. By default, the file is in the state directory.
    size_bytes: Size = 0
    revision: Count = 0  # After an increase, the host restarts the member's daemons and applies the size.

    @property
    def name(self) -> str:
        """Return the name of the member's monitor, manager and CRUSH bucket."""
        return f"{re.sub(r'[^A-Za-z0-9]', '', self.host) or 'host'}-{self.id[:8]}"


class Cluster(msgspec.Struct, frozen=True, kw_only=True):
    """The identity and the secret keys of a Ceph cluster."""

    fsid: Uuid
    monitor_key: Key
    admin_key: Key


class CephPlan(msgspec.Struct, frozen=True, kw_only=True):
    """Tells a host what to run. Only a member receives `cluster`."""

    cluster: Cluster | None = None
    member: CephMember | None = None
    monitors: Annotated[dict[PathPart, Ipv4], Meta(max_length=MAX_MEMBERS)] = {}
    capacity_bytes: Size = 0  # The disks hold this much below Ceph's warning.
    has_pool: bool = False  # Until the pool exists, the monitors may form a new cluster.
    may_format: bool = False  # The member's setup is unfinished, so its disk has no data.
    retired: Annotated[tuple[CephMember, ...], Meta(max_length=MAX_MEMBERS)] = ()  # The host must erase these members.


class Inspection(msgspec.Struct, frozen=True, kw_only=True):
    """Says whether a host can become a member with a given disk."""

    obstacles: Lines = ()
    warnings: Lines = ()
    release: Count = 0  # This is the major version of the installed Ceph.
    size_bytes: Size = 0
    cluster: Cluster | None = None  # The host already has a member, which a restored database may not know.
    member: CephMember | None = None
    has_monitor: bool = False


class MemberStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the daemons and the files of one host."""

    ids: Annotated[tuple[Uuid, ...], Meta(max_length=MAX_MEMBERS)] = ()  # These members have files on the host.
    revision: Count | None = None  # The host has applied this revision of its current member.
    error: Line = ""


class Osd(msgspec.Struct, frozen=True, kw_only=True):
    is_up: bool
    size_bytes: Size
    used_bytes: Size
    version: Line


class ClusterStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the cluster as its monitors see it. The keys of `osds` are the IDs of members."""

    osds: Annotated[dict[Uuid, Osd], Meta(max_length=2 * MAX_MEMBERS)]
    quorum: Annotated[tuple[Line, ...], Meta(max_length=MAX_MEMBERS)]
    release: Count  # The cluster refuses OSDs of an older major version.
    is_active: bool  # All data can be read and written.
    is_clean: bool  # All data has three current copies in their final places.
    is_down: bool  # Some data needs a missing disk. For some seconds after a failure, all three flags can be false.


def capacity_bytes(sizes: Iterable[int]) -> int:
    """Return how much data fits on disks of these sizes, if each holds at most one of the copies."""
    ordered = sorted(sizes, reverse=True)
    copies = min(COPIES, len(ordered))
    return int(USABLE_SHARE * min((sum(ordered[large:]) // (copies - large) for large in range(copies)), default=0))
