"""Volumes of a domain, in its definition and in the running guest."""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import gevent

from nova0.host.virt.libvirt import guest_xml, libvirt
from nova0.host.virt.volumes import GuestVolumes
from nova0.objects.errors import DriverError
from nova0.objects.volume import AttachedVolume

LET_GO_S = 30.0  # for a guest to let go of a disk. It is asked again and again: one that boots misses the first time
LOOK_S = 0.5


@dataclass
class DomainVolumes(GuestVolumes):
    """`on_guest` is the driver's; `slow` is held for calls that a guest can drag out."""

    host: str
    on_guest: Callable[[str, str, Callable[[Any], Any]], Any]
    slow: AbstractContextManager[Any]

    def attached(self, uuid: str) -> set[str]:
        return set(self.on_guest("looking at", uuid, lambda domain: _of(domain, live=True) | _of(domain, live=False)))

    def attach(self, uuid: str, volume: AttachedVolume, socket: Path) -> None:
        def work(domain: Any) -> None:
            for live in (True, False) if domain.isActive() else (False,):
                if volume.attachment_id not in _of(domain, live=live):
                    devices = ET.fromstring(domain.XMLDesc()).findall("devices")[0]  # noqa: S314  libvirt's own
                    domain.attachDeviceFlags(_text(guest_xml.volume_disk(volume, socket, devices)), _flags(live))

        with self.slow:
            self.on_guest(f"attaching volume {volume.volume_id} to", uuid, work)

    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        until = time.monotonic() + LET_GO_S
        while True:
            with self.slow:
                if self.on_guest("detaching a volume from", uuid, lambda domain: _take(domain, attachment_id)):
                    return
            check()
            if time.monotonic() > until:
                raise DriverError(
                    f"{self.host}: guest {uuid} has not let go of the volume in {LET_GO_S:.0f} s: "
                    "unmount it there and detach it again, or stop the server first"
                )
            gevent.sleep(LOOK_S)


def _take(domain: Any, attachment_id: str) -> bool:
    """Whether it is gone. libvirt waits five seconds for the guest, and says nothing where that was too short."""
    if domain.isActive() and (disk := _of(domain, live=True).get(attachment_id)) is not None:
        try:
            domain.detachDeviceFlags(_text(disk), _flags(live=True))
        except libvirt.libvirtError as error:
            if "in the process of unplug" not in str(error) and attachment_id in _of(domain, live=True):
                raise
        if domain.isActive() and attachment_id in _of(domain, live=True):
            return False
    if (disk := _of(domain, live=False).get(attachment_id)) is not None:
        domain.detachDeviceFlags(_text(disk), _flags(live=False))
    return True


def _of(domain: Any, *, live: bool) -> dict[str, ET.Element]:
    return guest_xml.volumes(domain.XMLDesc(0 if live else libvirt.VIR_DOMAIN_XML_INACTIVE))


def _flags(live: bool) -> int:
    return int(libvirt.VIR_DOMAIN_AFFECT_LIVE if live else libvirt.VIR_DOMAIN_AFFECT_CONFIG)


def _text(disk: ET.Element) -> str:
    return ET.tostring(disk, encoding="unicode")
