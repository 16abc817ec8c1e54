"""The volume agent: keeps the volumes in this machine's pools. How is in nova0/host/volumes."""

from __future__ import annotations

from functools import partial

from nova0.host.backup import inventory, sources
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.volumes.offered import Offered
from nova0.mesh.calls.dispatcher import current_call
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.surface import every
from nova0.objects.backup import Bitmaps, DiskOffer
from nova0.objects.image import ImageRef
from nova0.objects.recovery import VolumeCopy
from nova0.objects.volume import CopyFormat, Export, IscsiTarget, Source, Targets, Volume, VolumeKey
from nova0.rpcapi.volume import VolumeAPI


class VolumeAgent(VolumeAPI):
    def __init__(self, machine: ComputeHost) -> None:
        self._volumes, self._bus, self._files = machine.volumes, machine.bus, Files(machine.bus)
        self._machine = machine

    def create(
        self, volume: Volume, source: Source | None = None, image: ImageRef | None = None, key: VolumeKey | None = None
    ) -> None:
        self._volumes.create(volume, source, image, key)

    def delete(self, volume: Volume) -> None:
        self._volumes.delete(volume)

    def extend(self, volume: Volume) -> None:
        self._volumes.extend(volume)

    def snapshot(self, volume: Volume, snapshot_id: str) -> None:
        self._volumes.snapshot(volume, snapshot_id)

    def delete_snapshot(self, volume: Volume, snapshot_id: str) -> None:
        self._volumes.delete_snapshot(volume, snapshot_id)

    def revert(self, volume: Volume, snapshot_id: str) -> None:
        self._volumes.revert(volume, snapshot_id)

    def reimage(self, volume: Volume, image: ImageRef, key: VolumeKey | None = None) -> None:
        self._volumes.reimage(volume, image, key)

    def set_exports(self, volume: Volume, exports: tuple[Export, ...]) -> Targets | None:
        return self._volumes.set_exports(volume, exports, self._bus.store_mismatch())

    def make_copy(
        self,
        volume: Volume,
        copy_id: str,
        disk_format: CopyFormat,
        snapshot_id: str | None = None,
        most_bytes: int | None = None,
    ) -> None:
        self._volumes.make_copy(volume, copy_id, disk_format, snapshot_id, most_bytes)

    def take_copy(self, volume: Volume, copy_id: str, offer: FileOffer, in_place: bool = False) -> None:
        self._volumes.take_copy(volume, copy_id, Offered(self._files, offer, current_call().progress), in_place)

    def restore(self, volume: Volume, copy_id: str, offer: DiskOffer) -> None:
        self._volumes.restore(volume, copy_id, self._bus, offer)

    def offer_copy(self, volume: Volume, copy_id: str, peer: str) -> FileOffer:
        with self._volumes.copy(volume, copy_id) as path:
            return self._files.offer(path, peer=peer)

    def drop_copy(self, volume: Volume, copy_id: str) -> None:
        self._volumes.drop_copy(volume, copy_id)

    def public_key(self) -> bytes:
        return self._volumes.machine.credentials.public_key()

    def exists(self, volume: Volume) -> bool:
        return self._volumes.exists(volume)

    def volume_copies(self, after: str | None) -> list[VolumeCopy]:
        return inventory.volumes(self._volumes, after)

    def snapshots(self, volume: Volume) -> list[str]:
        return self._volumes.snapshots(volume)

    def begin_capture(self, volume: Volume, capture_id: str, bitmaps: Bitmaps) -> None:
        self._machine.captures.begin(capture_id, partial(sources.volume, self._volumes, volume, bitmaps))

    def lun_size(self, volume: Volume) -> int:
        return self._volumes.driver_of_lun(volume).lun_size(volume.lun or "")

    def lun_target(self, volume: Volume) -> IscsiTarget:
        return self._volumes.driver_of_lun(volume).lun_target(volume.lun or "")

    def disconnect(self, attachment_id: str, export_name: str) -> None:
        self._machine.connectors.revoke(attachment_id, export_name)

    @every(300)
    def finish_volume_deletes(self) -> None:
        """Remove what is left of volumes whose delete was cut short."""
        self._volumes.finish_deletes()
