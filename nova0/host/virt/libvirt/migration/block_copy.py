"""A running guest mirrors a volume to another, by libvirt's block copy. A libvirtd that restarts finds it again."""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any

import gevent

from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.volumes import Mirrors, VolumeSource
from nova0.objects.errors import DriverError
from nova0.objects.volume import Mirror

END_S = 60.0  # for a job that is told to end
LOOK_S = 0.02


@dataclass
class BlockCopies(Mirrors):
    """`on_guest` and `slow` are the driver's; `give_key` lets QEMU open a source."""

    host: str
    on_guest: Callable[[str, str, Callable[[Any], Any]], Any]
    slow: AbstractContextManager[Any]
    give_key: Callable[[Any, str, VolumeSource], None]

    def begin(self, uuid: str, mirror: Mirror, source: VolumeSource) -> None:
        """The guest's writes wait for both volumes, so no guest outruns its mirror."""
        target = ET.Element("disk", type="network")
        ET.SubElement(target, "driver", type="raw")
        target.append(guest_xml.volume_source(mirror.to.attachment_id, source))
        if mirror.size_gb:  # QEMU mirrors only to a disk of the same size
            size = str(mirror.size_gb * 1024**3)
            ET.SubElement(ET.SubElement(target[-1], "slices"), "slice", type="storage", offset="0", size=size)
        flags = libvirt.VIR_DOMAIN_BLOCK_COPY_REUSE_EXT | libvirt.VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
        flags |= libvirt.VIR_DOMAIN_BLOCK_COPY_SYNCHRONOUS_WRITES

        def work(domain: Any) -> None:
            if (disk := _disks(domain).get(mirror.of)) is None:
                raise DriverError(f"{self.host}: guest {uuid} lacks the volume to be mirrored: reboot it (--hard)")
            self.give_key(domain.connect(), mirror.to.attachment_id, source)
            domain.blockCopy(_name(disk), ET.tostring(target, encoding="unicode"), flags=flags)

        with self.slow:
            self.on_guest("mirroring a volume of", uuid, work)

    def progress(self, uuid: str, mirror: Mirror) -> int | None:
        def work(domain: Any) -> int | None:
            disk = _mirrored(domain, mirror)
            if disk is None or not (job := domain.blockJobInfo(_name(disk))):
                return None
            return (
                100 if disk.find("mirror[@ready='yes']") is not None else min(100 * job["cur"] // (job["end"] or 1), 99)
            )

        percent: int | None = self.on_guest("checking the mirror of", uuid, work)
        return percent

    def pivot(self, uuid: str, mirror: Mirror) -> None:
        self._end(uuid, mirror, libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
        if mirror.to.attachment_id not in self.in_use(uuid):
            raise DriverError(f"{self.host}: the mirror of guest {uuid} has failed: check both pools, and try again")

    def abort(self, uuid: str, mirror: Mirror) -> None:
        self._end(uuid, mirror, 0)

    def in_use(self, uuid: str) -> set[str]:
        return set(self.on_guest("inspecting", uuid, _disks))

    def _end(self, uuid: str, mirror: Mirror, how: int) -> None:
        """One that was told to end before ends as it was told then."""

        def is_over(domain: Any) -> bool:
            disk = _mirrored(domain, mirror)
            if disk is not None and disk.findall("mirror")[0].get("ready") not in ("pivot", "abort"):
                try:
                    domain.blockJobAbort(_name(disk), how | libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_ASYNC)
                except libvirt.libvirtError:
                    if _mirrored(domain, mirror) is not None:
                        raise
            return disk is None

        until = time.monotonic() + END_S
        while not self.on_guest("ending the mirror of", uuid, is_over):
            if time.monotonic() > until:
                raise DriverError(
                    f"{self.host}: the mirror of guest {uuid} did not stop: check the hosts of both pools"
                )
            gevent.sleep(LOOK_S)  # polling: an event would be lost with an agent that is started again


def _disks(domain: Any) -> dict[str, ET.Element]:
    return guest_xml.volumes(domain.XMLDesc()) if domain.isActive() else {}


def _mirrored(domain: Any, mirror: Mirror) -> ET.Element | None:
    disk = _disks(domain).get(mirror.of)
    return disk if disk is not None and disk.find("mirror") is not None else None


def _name(disk: ET.Element) -> str:
    return disk.findall("target")[0].attrib["dev"]
