"""A guest of the fake driver, and its volumes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from nova0.host.virt.volumes import GuestVolumes
from nova0.objects.states import PowerState
from nova0.objects.volume import AttachedVolume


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
    macs: dict[str, str] = {}  # by tap
    # "sent": it is off since it has left; "held": it has come, and not run yet; by post-copy, "switched" and "partly"
    migration: str = ""


@dataclass
class FakeVolumes(GuestVolumes):
    """With the driver's own: `guest` finds one, `work` takes a stage's time or fails, `save` keeps them all."""

    guest: Callable[[str], FakeGuest]
    work: Callable[[str, FakeGuest], None]
    save: Callable[[], None]

    def attached(self, uuid: str) -> set[str]:
        return set(self.guest(uuid).volumes)

    def attach(self, uuid: str, volume: AttachedVolume, socket: Path) -> None:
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
