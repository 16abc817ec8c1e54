"""Lets `nova0 backup` and `nova0 export` read disks. Only root and the node's user reach it, on the local socket."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from nova0.mesh.surface import SELF, Surface, call
from nova0.objects.backup import Bitmaps, CaptureStatus, Chunk, Item, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import DiskId, HostName, Size, Uuid
from nova0.objects.volume import DeviceName, Volume
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI


class Catalog(Protocol):
    """Describes servers and volumes: all of the cloud's on the controller, and its own on a host."""

    def items(self) -> list[Item]: ...
    def server(self, id: str) -> SavedServer | None: ...
    def volume(self, id: str) -> SavedVolume | None: ...


class CaptureAgent(Surface):
    """Passes calls to a host's agents. ComputeAPI and VolumeAPI document them."""

    topic = "capture"

    def __init__(
        self, catalog: Catalog, compute: Callable[[str], ComputeAPI], volumes: Callable[[str], VolumeAPI]
    ) -> None:
        self._catalog, self._compute, self._volumes = catalog, compute, volumes

    @call(allow=SELF)
    def items(self) -> list[Item]:
        return self._catalog.items()

    @call(allow=SELF)
    def server(self, id: Uuid) -> SavedServer | None:
        return self._catalog.server(id)

    @call(allow=SELF)
    def volume(self, id: Uuid) -> SavedVolume | None:
        return self._catalog.volume(id)

    @call(allow=SELF)
    def begin_server(
        self, host: HostName, capture_id: Uuid, uuid: Uuid, disk: DiskId, bitmaps: Bitmaps, hold: bool
    ) -> FirmwareState:
        return self._compute(host).begin_capture(uuid, disk, capture_id, bitmaps, hold)

    @call(allow=SELF)
    def begin_volume(self, host: HostName, capture_id: Uuid, volume: Volume, bitmaps: Bitmaps) -> None:
        self._volumes(host).begin_capture(volume, capture_id, bitmaps)

    @call(allow=SELF)
    def resume(self, host: HostName, capture_id: Uuid) -> None:
        self._compute(host).resume_capture(capture_id)

    @call(allow=SELF)
    def status(self, host: HostName, capture_id: Uuid) -> CaptureStatus:
        return self._compute(host).capture_status(capture_id)

    @call(allow=SELF)
    def read(self, host: HostName, capture_id: Uuid, device: DeviceName, offset: Size) -> Chunk:
        return self._compute(host).read_capture(capture_id, device, offset)

    @call(allow=SELF)
    def end(self, host: HostName, capture_id: Uuid) -> None:
        self._compute(host).end_capture(capture_id)
