"""A guest of the fake driver, and its volumes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from nova0.host.virt.volumes import GuestVolumes, Mirrors, VolumeSource
from nova0.objects.errors import DriverError
from nova0.objects.host import Exits
from nova0.objects.states import PowerState
from nova0.objects.volume import AttachedVolume, Mirror


class FakeGuest(msgspec.Struct, gc=False):
    """What the fake hypervisor knows of one guest."""

    generation: int
    name: str
    domain: str
    directory: str
    power: int = PowerState.SHUTDOWN
    boots: int = 0
    fail: str = ""
    reason: str = ""  # why it is paused or off though nobody asked
    disk: str = ""  # id of the one it boots from
    cdrom: str = ""  # id of the image in its drive
    vcpus: int = 1
    memory_mb: int = 0
    volumes: dict[str, str] = {}  # attachment -> volume
    grown: dict[str, int] = {}  # attachment -> the bytes that it was told of while it ran
    mirrors: dict[str, int] = {}  # attachment that is mirrored -> percent
    frozen: bool = False
    macs: dict[str, str] = {}  # by tap
    # "sent": it is off since it has left; "held": it has come, and not run yet; by post-copy, "switched" and "partly"
    migration: str = ""
    exits: Exits = Exits()


@dataclass
class FakeMirrors(Mirrors):
    """Each is whole at the second look."""

    volumes: FakeVolumes

    def begin(self, uuid: str, mirror: Mirror, source: VolumeSource) -> None:
        guest = self.volumes.guest(uuid)
        self.volumes.work("mirror_volume", guest)
        guest.mirrors[mirror.of] = 0
        self.volumes.save()

    def progress(self, uuid: str, mirror: Mirror) -> int | None:
        mirrors = self.volumes.guest(uuid).mirrors
        if mirror.of in mirrors:
            mirrors[mirror.of] = min(mirrors[mirror.of] + 50, 100)
            self.volumes.save()
        return mirrors.get(mirror.of)

    def pivot(self, uuid: str, mirror: Mirror) -> None:
        guest = self.volumes.guest(uuid)
        self.volumes.work("pivot_volume", guest)
        if guest.mirrors.pop(mirror.of, 0) != 100:
            raise DriverError(f"guest {uuid} has no completed mirror")
        del guest.volumes[mirror.of]
        guest.volumes[mirror.to.attachment_id] = mirror.to.volume_id
        self.volumes.save()

    def abort(self, uuid: str, mirror: Mirror) -> None:
        self.volumes.guest(uuid).mirrors.pop(mirror.of, None)
        self.volumes.save()

    def in_use(self, uuid: str) -> set[str]:
        guest = self.volumes.guest(uuid)
        return set(guest.volumes) if guest.power in (PowerState.RUNNING, PowerState.PAUSED) else set()


@dataclass
class FakeVolumes(GuestVolumes):
    """With the driver's own: `guest` finds one, `work` takes a stage's time or fails, `save` keeps them all."""

    guest: Callable[[str], FakeGuest]
    work: Callable[[str, FakeGuest], None]
    save: Callable[[], None]

    def mirrors(self) -> FakeMirrors:
        return FakeMirrors(self)

    def attached(self, uuid: str) -> set[str]:
        return set(self.guest(uuid).volumes)

    def attach(self, uuid: str, volume: AttachedVolume, source: VolumeSource) -> None:
        guest = self.guest(uuid)
        if volume.attachment_id not in guest.volumes:
            self.work("attach_volume", guest)
            guest.volumes[volume.attachment_id] = volume.volume_id
            self.save()

    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        guest = self.guest(uuid)
        if attachment_id in guest.volumes:
            self.work("detach_volume", guest)
            del guest.volumes[attachment_id]
            self.save()

    def set_source(self, uuid: str, attachment_id: str, source: VolumeSource) -> None:
        """It opens nothing."""

    def with_keys(self, uuid: str) -> set[str]:
        return set()

    def drop_key(self, attachment_id: str) -> None:
        """It holds none."""

    def grow(self, uuid: str, attachment_id: str, size_bytes: int) -> None:
        guest = self.guest(uuid)
        if attachment_id in guest.volumes and guest.power in (PowerState.RUNNING, PowerState.PAUSED):
            self.work("extend_volume", guest)
            guest.grown[attachment_id] = max(size_bytes, guest.grown.get(attachment_id, 0))
            self.save()

    def freeze(self, uuid: str) -> bool:
        guest = self.guest(uuid)
        guest.frozen = guest.power == PowerState.RUNNING
        self.save()
        return guest.frozen

    def thaw(self, uuid: str) -> None:
        self.guest(uuid).frozen = False
        self.save()
