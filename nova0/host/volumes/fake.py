"""Pretended volumes: they have a size, snapshots and exports, and no bytes. `NAME:fake:GIB` is a pool of that size."""

from __future__ import annotations

import struct
from pathlib import Path

import msgspec

from nova0.host.volumes.driver import Check, Image, Machine, VolumeDriver
from nova0.objects.errors import ImageUnusable, NoSpace, VolumeNotFound
from nova0.objects.fields import Size, Uuid
from nova0.objects.volume import CopyFormat, Export, FakeTarget, Pool, Source, Volume
from nova0.system import atomic_file

TOTAL_GB = 100_000
CLUSTER = 512


class _Pretended(msgspec.Struct):
    size_gb: Size
    snapshots: set[Uuid] = set()
    exports: tuple[Export, ...] = ()


class FakeVolumeDriver(VolumeDriver):
    name = "fake"
    extends_online = True

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        if argument and not (argument.isdecimal() and len(argument) < 12):
            raise ValueError(f"{argument!r} is not a valid size: use {backend}:fake:GIB")
        self._total_gb = int(argument or TOTAL_GB)
        self._folder = machine.state_dir / "volumes" / backend
        self.volumes: dict[str, _Pretended] = {}

    @classmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        for volume_id in volume_ids:
            (state_dir / "volumes" / backend / volume_id).unlink(missing_ok=True)

    def open(self, volume_ids: list[str]) -> None:
        for volume_id in volume_ids:
            try:
                self.volumes[volume_id] = msgspec.json.decode((self._folder / volume_id).read_bytes(), type=_Pretended)
            except (FileNotFoundError, msgspec.DecodeError):  # it is not synced
                self.volumes[volume_id] = _Pretended(0)

    def pool(self) -> Pool:
        return Pool(
            backend=self.backend,
            driver=self.name,
            total_gb=self._total_gb,
            free_gb=self._free_gb(),
            extends_online=self.extends_online,
        )

    def create(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        if volume.id in self.volumes:
            return
        if isinstance(content, Image):
            _refuse_larger(content, volume)
        elif content is not None and content.snapshot_id:
            self._find(content.volume_id, content.snapshot_id)
        self._take(volume.size_gb)
        self.volumes[volume.id] = _Pretended(volume.size_gb)
        self._keep(volume.id)

    def delete(self, volume_id: str) -> None:
        self.volumes.pop(volume_id, None)
        (self._folder / volume_id).unlink(missing_ok=True)

    def extend(self, volume: Volume) -> None:
        found = self.volumes[volume.id]
        self._take(volume.size_gb - found.size_gb)
        before_gb, found.size_gb = found.size_gb, volume.size_gb
        try:
            self._keep(volume.id)
        except OSError:
            found.size_gb = before_gb
            raise

    def snapshot(self, volume_id: str, snapshot_id: str) -> None:
        self.volumes[volume_id].snapshots.add(snapshot_id)
        self._keep(volume_id)

    def snapshots(self, volume_id: str) -> set[str]:
        return set(self.volumes[volume_id].snapshots)

    def delete_snapshot(self, volume_id: str, snapshot_id: str) -> None:
        self.volumes[volume_id].snapshots.discard(snapshot_id)
        self._keep(volume_id)

    def revert(self, volume: Volume, snapshot_id: str, check: Check) -> None:
        self._find(volume.id, snapshot_id)

    def reimage(self, volume: Volume, image: Image, check: Check) -> None:
        _refuse_larger(image, volume)

    def copy_out(
        self, volume_id: str, disk_format: CopyFormat, target: Path, check: Check, snapshot_id: str | None = None
    ) -> None:
        if snapshot_id:
            self._find(volume_id, snapshot_id)
        with open(target, "r+b") as file:
            file.write(_empty_qcow2() if disk_format == "qcow2" else bytes(CLUSTER))

    def exports(self, volume_id: str) -> tuple[Export, ...]:
        return self.volumes[volume_id].exports

    def set_exports(self, volume_id: str, exports: tuple[Export, ...]) -> FakeTarget | None:
        self.volumes[volume_id].exports = exports
        self._keep(volume_id)
        return FakeTarget(host=self.machine.host) if exports else None

    def _free_gb(self) -> int:
        return max(0, self._total_gb - sum(one.size_gb for one in self.volumes.values()))

    def _take(self, size_gb: int) -> None:
        if size_gb > self._free_gb():
            raise NoSpace(
                f"pool {self.backend} has {self._free_gb()} GiB free, but {size_gb} GiB are needed: delete volumes"
            )

    def _find(self, volume_id: str, snapshot_id: str) -> None:
        if snapshot_id not in self.volumes[volume_id].snapshots:
            raise VolumeNotFound(f"volume {volume_id} has no snapshot {snapshot_id}")

    def _keep(self, volume_id: str) -> None:
        atomic_file.write(self._folder / volume_id, msgspec.json.encode(self.volumes[volume_id]), sync=False)


def _refuse_larger(image: Image, volume: Volume) -> None:
    if image.ref.size > volume.size_bytes:
        raise ImageUnusable(f"image {image.ref.name} is larger than {volume.size_gb} GiB: make a larger volume")


def _empty_qcow2() -> bytes:
    """A disk of one sector of zeroes, in four clusters: header, table of reference counts, their block, first table."""
    header = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 9, CLUSTER, 0, 1, 3 * CLUSTER, CLUSTER, 1, 0, 0)
    clusters = (header, struct.pack(">Q", 2 * CLUSTER), struct.pack(">4H", 1, 1, 1, 1), b"")
    return b"".join(cluster.ljust(CLUSTER, b"\0") for cluster in clusters)
