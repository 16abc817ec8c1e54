"""Stores volumes as thin logical volumes, for the entry `NAME:lvm:VOLUME_GROUP/THIN_POOL`.

LVM's tags hold all state. New contents go into a logical volume with a higher serial number and the tag
`nova0:incomplete`. Removing that tag replaces the volume atomically.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import gevent

from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.host.disk.copies import QemuImg
from nova0.host.volumes.driver import CAPTURE_SNAPSHOT, GIB, Check, Image, Machine
from nova0.host.volumes.lvm.devices import ThinDisk
from nova0.host.volumes.lvm.thin_pool import LogicalVolume, Status, ThinPool
from nova0.host.volumes.served_driver import PROGRAMS, ServedDriver, require_programs
from nova0.objects.errors import NoSpace, VolumeError, VolumeNotFound
from nova0.objects.volume import CopyFormat, Pool, Source, Volume

LVM_PROGRAMS = {"lvm": "lvm2", "thin_check": "thin-provisioning-tools"}
POLL_INTERVAL_S = 10.0
OPEN_TIMEOUT_S = 5.0  # The host's start waits this long for LVM.


class LvmVolumeDriver(ServedDriver):
    name = "lvm"
    monitors_pool = True

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        self._pool = ThinPool(argument)
        self._status = Status(unusable="LVM has not answered yet: check the pool with `lvs`")
        self._poller: gevent.Greenlet | None = None
        self._next_poll_at = 0.0
        self._disks: dict[str, LogicalVolume] = {}  # With this cache, a daemon restarts without an LVM command.
        self._tidy_ids: set[str] = set()  # These volumes are known to have no leftover logical volumes.

    @classmethod
    def findings(cls, argument: str, look: Look) -> list[Finding]:
        if missing := [one for one in look.programs(PROGRAMS | LVM_PROGRAMS, "volumes", WARNING) if one.level != OK]:
            return missing
        try:
            status = ThinPool(argument).status()
            problem = status.unusable or status.nearly_full
        except (ValueError, VolumeError) as error:
            problem = str(getattr(error, "message", error))
        return [Finding("volumes", WARNING, *problem.rsplit(": ", 1))] if problem else []

    @classmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        if volume_ids:
            pool = ThinPool(argument)
            pool.remove([one for one in pool.volumes() if one.volume_id in volume_ids])

    def open(self, volume_ids: list[str]) -> None:
        require_programs()
        self._poll().join(OPEN_TIMEOUT_S)
        if self._status.unusable:
            raise VolumeError(self._status.unusable)
        self._disks = {one.volume_id: one for one in self._pool.volumes() if _is_disk(one)}
        super().open(volume_ids)

    def close(self) -> None:
        if self._poller:
            self._poller.kill()
        super().close()

    def pool(self) -> Pool:
        self._poll()
        problem = self._status.unusable or self._status.nearly_full
        return Pool(
            backend=self.backend,
            driver=self.name,
            total_gb=self._status.total // GIB,
            free_gb=self._status.free // GIB,
            extends_online=True,
            trouble=problem and f"pool {self.backend}: {problem}",
        )

    def create(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        if not any(map(_is_disk, self._list(volume.id))):
            self._require_space()
            self._replace(volume, content, check)

    def delete(self, volume_id: str) -> None:
        self._stop_serving(volume_id)
        self._pool.remove(self._list(volume_id))
        self._disks.pop(volume_id, None)
        self._tidy_ids.discard(volume_id)

    def extend(self, volume: Volume) -> None:
        self._disks.pop(volume.id, None)
        self._pool.grow(self._find(volume.id), volume.size_bytes)
        with self._serving(volume.id).stopped():  # The next daemon serves the new size.
            self._disks.pop(volume.id, None)

    def snapshot(self, volume_id: str, snapshot_id: str) -> None:
        if snapshot_id not in self.snapshots(volume_id):
            if snapshot_id == CAPTURE_SNAPSHOT:  # A backup must still work when the pool is nearly full.
                self._tidy_ids.discard(volume_id)
            else:
                self._require_space()
            self._add(volume_id, self._find(volume_id), snapshot_id)

    def snapshots(self, volume_id: str) -> set[str]:
        return {one.snapshot_id for one in self._list(volume_id) if one.snapshot_id}

    def delete_snapshot(self, volume_id: str, snapshot_id: str) -> None:
        self._pool.remove([one for one in self._list(volume_id) if one.snapshot_id == snapshot_id])

    def revert(self, volume: Volume, snapshot_id: str, check: Check) -> None:
        self._replace(volume, Source(volume_id=volume.id, snapshot_id=snapshot_id), check)

    def reimage(self, volume: Volume, image: Image, check: Check) -> None:
        self._require_space()
        self._replace(volume, image, check)

    def copy_out(
        self, volume_id: str, disk_format: CopyFormat, target: Path, check: Check, snapshot_id: str | None = None
    ) -> None:
        found = self._find(volume_id, snapshot_id)
        stable = contextlib.nullcontext(found) if snapshot_id else self._scratch(volume_id, found)
        with stable as source, self._qemu_img() as qemu_img:
            qemu_img.run(["convert", "-O", disk_format, self._name(qemu_img, source), qemu_img.name(target)], check)

    def tidy(self, volume_id: str) -> None:
        if volume_id not in self._tidy_ids:
            found = self._list(volume_id)
            replaced = list(filter(_is_disk, found))[:-1]
            temporary = [one for one in found if not one.is_complete or one.snapshot_id == CAPTURE_SNAPSHOT]
            self._pool.remove(replaced + temporary)
            self._tidy_ids.add(volume_id)

    def _replace(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        """Give a volume without exports new contents atomically."""
        source = self._find(content.volume_id, content.snapshot_id) if isinstance(content, Source) else None
        if source and source.size > volume.size_bytes:
            raise VolumeError("the volume must be at least as large as its source")
        with self._scratch(volume.id, source or volume.size_bytes) as new:
            self._pool.grow(new, volume.size_bytes)
            if isinstance(content, Image):
                self._write(content, new, check)
            with self._serving(volume.id).stopped():
                self._disks.pop(volume.id, None)
                self._pool.complete(new)

    def _write(self, image: Image, target: LogicalVolume, check: Check) -> None:
        def check_with_space() -> None:
            check()
            self._require_space()  # A full pool would pause all of its guests.

        with self._qemu_img() as qemu_img:
            names = [image.open(qemu_img, target.size)[0], self._name(qemu_img, target)]
            qemu_img.run(["convert", "-n", "--target-is-zero", "-t", "none", "-O", "raw", *names], check_with_space)

    @contextlib.contextmanager
    def _scratch(self, volume_id: str, source: LogicalVolume | int) -> Iterator[LogicalVolume]:
        """Provide an incomplete logical volume. Afterwards, remove it or the disk that it has replaced."""
        self._tidy_ids.discard(volume_id)
        try:
            self._add(volume_id, source)
            yield self._list(volume_id)[-1]
        finally:
            with contextlib.suppress(VolumeError):  # The periodic call tries again, and logs the error.
                self.tidy(volume_id)

    def _add(self, volume_id: str, source: LogicalVolume | int, snapshot_id: str = "") -> None:
        serial = max((one.serial for one in self._list(volume_id)), default=0) + 1
        self._pool.create(volume_id, serial, source, snapshot_id=snapshot_id, is_complete=bool(snapshot_id))

    def _list(self, volume_id: str) -> list[LogicalVolume]:
        return [one for one in self._pool.volumes() if one.volume_id == volume_id]

    def _find(self, volume_id: str, snapshot_id: str | None = None) -> LogicalVolume:
        for one in reversed(self._list(volume_id)):
            if one.is_complete and one.snapshot_id == snapshot_id:
                return one
        raise VolumeNotFound(f"volume {volume_id} has no {f'snapshot {snapshot_id}' if snapshot_id else 'disk'}")

    def _served_disk(self, volume_id: str) -> ThinDisk:
        return ThinDisk(self._pool, self.machine.owner, partial(self._cached_disk, volume_id))

    def _cached_disk(self, volume_id: str) -> LogicalVolume | None:
        if volume_id not in self._disks:
            with contextlib.suppress(VolumeNotFound):
                self._disks[volume_id] = self._find(volume_id)
        return self._disks.get(volume_id)

    def _name(self, qemu_img: QemuImg, volume: LogicalVolume) -> str:
        """Open a logical volume for as long as `qemu_img` is in use, and return its name for that program."""
        node, descriptor = qemu_img.enter_context(ThinDisk(self._pool, self.machine.owner, lambda: volume).opened())
        qemu_img.passed(descriptor)
        return f"json:{json.dumps(node)}"

    def _require_space(self) -> None:
        self._measure()
        if self._status.unusable:
            raise VolumeError(self._status.unusable)
        if self._status.nearly_full:
            raise NoSpace(self._status.nearly_full)

    def _poll(self) -> gevent.Greenlet:
        """Start a measurement if one is due, and return the latest one."""
        if self._poller is None or (self._poller.ready() and time.monotonic() >= self._next_poll_at):
            self._poller = gevent.spawn(self._measure)
        return self._poller

    def _measure(self) -> None:
        try:
            self._status = self._pool.status(activate=True)
        except VolumeError as error:
            self._status = Status(unusable=error.message)
        self._next_poll_at = time.monotonic() + POLL_INTERVAL_S


def _is_disk(volume: LogicalVolume) -> bool:
    return volume.is_complete and volume.snapshot_id is None
