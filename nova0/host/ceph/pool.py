"""Offers the add-on's Ceph pool to the volume service."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from nova0.host.ceph.admin import CEPH_POOL
from nova0.host.volumes.driver import GIB, Machine
from nova0.host.volumes.rbd.driver import RbdVolumeDriver
from nova0.objects.ceph import POOL, USABLE_SHARE
from nova0.objects.volume import Pool

FULL_SHARE = 0.95  # Ceph counts a disk's capacity up to this share.


class ReplicatedPool(RbdVolumeDriver):
    def __init__(self, conf: Path, machine: Machine, capacity_bytes: Callable[[], int]) -> None:
        super().__init__(POOL, f"{CEPH_POOL}:{conf}", machine)
        self._capacity_bytes = capacity_bytes

    def pool(self) -> Pool:
        """Report only the capacity below Ceph's warning, because one full disk stops every guest.

        Ceph's own figure is too high while a disk is down, and the planned one while the disks are growing.
        """
        pool = super().pool()
        total_gb = min(int(self._facts["total"] * USABLE_SHARE / FULL_SHARE), self._capacity_bytes()) // GIB
        return replace(pool, total_gb=total_gb, free_gb=min(pool.free_gb, total_gb), is_replicated=True)
