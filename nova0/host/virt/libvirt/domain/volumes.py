"""Volumes of a domain, in its definition and in the running guest."""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from typing import Any

import gevent

from nova0.host.virt.libvirt import guest_xml, platform_xml
from nova0.host.virt.libvirt.domain import backup, guest_agent, nbd_disks
from nova0.host.virt.libvirt.library import can_pass_descriptors, libvirt
from nova0.host.virt.libvirt.migration.block_copy import BlockCopies
from nova0.host.virt.volumes import GuestMonitor, GuestVolumes, RbdSource, VolumeSource
from nova0.objects.errors import DriverError
from nova0.objects.volume import AttachedVolume
from nova0.system.packages import install_hint

LET_GO_S = 30.0  # for a guest to let go of a disk. It is asked again and again: one that boots misses the first time
LOOK_S = 0.5
RECONNECT_TIMEOUT_S, RECONNECT_POLL_S = 10.0, 0.05


@dataclass
class DomainVolumes(GuestVolumes):
    """`call` and `on_guest` are the driver's; `slow` is held for calls that a guest can drag out.

    `sent_freeze` records for each guest whether `freeze` has sent the command. `thaw` skips a guest only if it has not.
    A guest without an entry is thawed, because it may have been frozen before this process started.
    """

    host: str
    call: Callable[[str, Callable[[Any], Any]], Any]
    on_guest: Callable[[str, str, Callable[[Any], Any]], Any]
    slow: AbstractContextManager[Any]
    sent_freeze: dict[str, bool]
    monitor_of: Callable[[str], GuestMonitor] | None = None

    def monitor(self, uuid: str) -> GuestMonitor | None:
        return self.monitor_of(uuid) if self.monitor_of and can_pass_descriptors() else None

    def mirrors(self) -> BlockCopies:
        return BlockCopies(self.host, self.on_guest, self.slow, give_key)

    def attached(self, uuid: str) -> set[str]:
        return set(self.on_guest("inspecting", uuid, lambda domain: _of(domain, live=True) | _of(domain, live=False)))

    def attach(self, uuid: str, volume: AttachedVolume, source: VolumeSource) -> None:
        def work(domain: Any) -> None:
            give_key(domain.connect(), volume.attachment_id, source)
            for live in (True, False) if domain.isActive() else (False,):
                if volume.attachment_id not in _of(domain, live=live):
                    devices = ET.fromstring(domain.XMLDesc()).findall("devices")[0]  # noqa: S314  libvirt's own
                    domain.attachDeviceFlags(_text(self._disk(volume, source, devices)), _flags(live))

        with self.slow:
            self.on_guest(f"attaching volume {volume.volume_id} to", uuid, work)

    def _disk(self, volume: AttachedVolume, source: VolumeSource, devices: ET.Element) -> ET.Element:
        disk = guest_xml.volume_disk(volume, source, devices)
        platform_xml.add_drive_address(disk, devices)
        return disk

    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        until = time.monotonic() + LET_GO_S
        while True:
            with self.slow:
                if self.on_guest("detaching a volume from", uuid, lambda domain: _take(domain, attachment_id)):
                    return
            check()
            if time.monotonic() > until:
                raise DriverError(
                    f"{self.host}: guest {uuid} did not release the volume within {LET_GO_S:.0f} s: unmount it in the "
                    "guest and detach it again, or stop the server first"
                )
            gevent.sleep(LOOK_S)

    def set_source(self, uuid: str, attachment_id: str, source: VolumeSource) -> None:
        def work(domain: Any) -> None:
            give_key(domain.connect(), attachment_id, source)
            defined = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)
            if text := guest_xml.with_source(defined, attachment_id, source):
                domain.connect().defineXML(text)
            if not domain.isActive() and domain.hasManagedSaveImage():
                saved = domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_SAVE_IMAGE_XML_SECURE)
                if text := guest_xml.with_source(saved, attachment_id, source):
                    domain.managedSaveDefineXML(text)

        self.on_guest("updating a volume of", uuid, work)

    def with_keys(self, uuid: str) -> set[str]:
        def work(domain: Any) -> set[str]:
            direct = {one for one, disk in _of(domain, live=False).items() if disk.find("source/auth") is not None}
            return {one for one in direct if _secret(domain.connect(), one) is not None}

        return set(self.on_guest("inspecting", uuid, work))

    def drop_key(self, attachment_id: str) -> None:
        def work(conn: Any) -> None:
            if (secret := _secret(conn, attachment_id)) is not None:
                secret.undefine()

        self.call(f"dropping the key of attachment {attachment_id}", work)

    def grow(self, uuid: str, attachment_id: str, size_bytes: int) -> None:
        deadline = time.monotonic() + RECONNECT_TIMEOUT_S

        def try_resize(domain: Any) -> bool:
            if not domain.isActive() or (disk := _of(domain, live=True).get(attachment_id)) is None:
                return True
            name = disk.findall("target")[0].get("dev")
            try:
                if domain.blockInfo(name)[0] <= size_bytes:  # QEMU would cut the image down to a smaller one
                    domain.blockResize(name, size_bytes, libvirt.VIR_DOMAIN_BLOCK_RESIZE_BYTES)
            except libvirt.libvirtError:
                if disk.find("source[@protocol='nbd']") is None or time.monotonic() > deadline:
                    raise
                nbd_disks.request_reconnect(domain, disk)
                return False
            return True

        with self.slow:
            while not self.on_guest("resizing a volume of", uuid, try_resize):
                gevent.sleep(RECONNECT_POLL_S)

    def freeze(self, uuid: str) -> bool:
        with self.slow:
            has_agent = self.on_guest("freezing", uuid, guest_agent.answers)
            self.sent_freeze[uuid] = has_agent or self.sent_freeze.get(uuid, False)
            return bool(has_agent and self.on_guest("freezing", uuid, guest_agent.freeze))

    def thaw(self, uuid: str) -> None:
        if self.sent_freeze.pop(uuid, True):
            backup.see_thawed(partial(self.on_guest, "thawing", uuid), self.slow, lambda: None)


def give_key(conn: Any, attachment_id: str, source: VolumeSource) -> None:
    """Before QEMU opens that source. libvirt writes such a secret nowhere, shows it to nobody, and loses it when it
    ends; a QEMU that has it needs it no more."""
    if isinstance(source, RbdSource):
        secret = ET.Element("secret", ephemeral="yes", private="yes")
        ET.SubElement(secret, "uuid").text = attachment_id
        ET.SubElement(ET.SubElement(secret, "usage", type="ceph"), "name").text = f"nova0-{attachment_id}"
        try:
            conn.secretDefineXML(_text(secret)).setValue(source.key)
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_SUPPORT:
                raise
            remedy = f"{install_hint('libvirt-daemon-driver-secret')}, then restart libvirt"
            raise DriverError(f"volumes in Ceph need libvirt's secret driver: {remedy}") from error


def _secret(conn: Any, attachment_id: str) -> Any:
    try:
        return conn.secretLookupByUUIDString(attachment_id)
    except libvirt.libvirtError as error:
        if error.get_error_code() not in (libvirt.VIR_ERR_NO_SECRET, libvirt.VIR_ERR_NO_SUPPORT):
            raise
        return None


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


def attachments_by_device(domain: Any) -> dict[str, str]:
    """Return the attachment ID of each volume of a running guest, by its device name."""
    return {disk.findall("target")[0].attrib["dev"]: id for id, disk in _of(domain, live=True).items()}


def _of(domain: Any, *, live: bool) -> dict[str, ET.Element]:
    return guest_xml.volumes(domain.XMLDesc(0 if live else libvirt.VIR_DOMAIN_XML_INACTIVE))


def _flags(live: bool) -> int:
    return int(libvirt.VIR_DOMAIN_AFFECT_LIVE if live else libvirt.VIR_DOMAIN_AFFECT_CONFIG)


def _text(disk: ET.Element) -> str:
    return ET.tostring(disk, encoding="unicode")
