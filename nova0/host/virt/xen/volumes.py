"""Attaches volumes to Xen guests.

Neither libvirt's Xen driver nor QEMU's Xen back end accepts an NBD disk. A storage daemon therefore presents each
connector as a file through FUSE, and applies the volume's I/O limits.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from nova0.config import CONF
from nova0.host.disk import ownership
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.domain.volumes import DomainVolumes
from nova0.host.virt.volumes import VolumeSource
from nova0.host.virt.xen import disk_backend, domain_xml
from nova0.host.volumes import connectors, storage_daemon  # noqa: F401  connectors declares the reconnect delay.
from nova0.objects.errors import DriverError, NotSupported, VolumeError
from nova0.objects.volume import AttachedVolume
from nova0.system import programs

STOP_TIMEOUT_S = 10.0


class XenVolumes(DomainVolumes):
    opens_rbd = False

    def start_exports(self, uuid: str) -> None:
        """Provide new files for the volumes of a stopped guest."""
        for attachment_id, disk in self._disks(uuid).items():
            self._start_export(attachment_id, disk)

    def stop_exports(self, uuid: str) -> None:
        """Remove the files of a stopped guest's volumes."""
        for attachment_id in self._disks(uuid):
            _stop_export(attachment_id)

    def attach(self, uuid: str, volume: AttachedVolume, source: VolumeSource) -> None:
        id = volume.attachment_id
        try:
            if self._is_active(uuid) and id not in self._disks(uuid):
                self._start_export(id, self._disk(volume, source, ET.Element("devices")))
            super().attach(uuid, volume, source)
            disk_backend.wait_for_disks(partial(self.on_guest, "attaching a volume to", uuid))
        except DriverError:
            if id not in self._disks(uuid):
                _stop_export(id)
            raise

    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        super().detach(uuid, attachment_id, check)
        _stop_export(attachment_id)

    def set_source(self, uuid: str, attachment_id: str, source: VolumeSource) -> None:
        """Do nothing, because the path of a connector's socket never changes."""

    def mirrors(self) -> NoReturn:
        raise NotSupported(f"{self.host}: the xen driver cannot move the volume of a running server: stop it first")

    def grow(self, uuid: str, attachment_id: str, size_bytes: int) -> None:
        if self._is_active(uuid):
            raise NotSupported(f"{self.host}: a Xen guest sees the new size of a volume after `nova0 restart SERVER`")

    def _disk(self, volume: AttachedVolume, source: VolumeSource, devices: ET.Element) -> ET.Element:
        domain_xml.check_volume(volume)
        return domain_xml.disk(guest_xml.volume_disk(volume, source, devices))

    def _is_active(self, uuid: str) -> bool:
        return bool(self.on_guest("inspecting", uuid, lambda domain: domain.isActive()))

    def _disks(self, uuid: str) -> dict[str, ET.Element]:
        return guest_xml.volumes(self.on_guest("inspecting", uuid, lambda domain: domain.XMLDesc()))

    def _start_export(self, attachment_id: str, disk: ET.Element) -> None:
        file, _ = domain_xml.volume_paths(disk)
        try:
            daemon = _stop_export(attachment_id)
            ownership.ours().folder(file.parent)
            file.touch()
            daemon.start(ownership.ours(), [], [], export_commands(disk))
            daemon.let_go()
        except (VolumeError, OSError) as error:
            raise DriverError(f"{self.host}: cannot open the volume of attachment {attachment_id}: {error}") from error


def export_commands(disk: ET.Element) -> list[storage_daemon.Command]:
    """Return the QMP commands that present a connector as the file of this disk."""
    file, socket = domain_xml.volume_paths(disk)
    limits = {
        f"{'iops' if 'iops' in one.tag else 'bps'}-{one.tag.partition('_')[0]}": int(one.text or 0)
        for one in disk.iterfind("iotune/*")
    }
    server = {"type": "unix", "path": str(socket)}
    nbd = {"driver": "nbd", "server": server, "reconnect-delay": CONF.volume_reconnect_delay_s}
    node = {"driver": "throttle", "node-name": "volume", "throttle-group": "limits", "file": nbd}
    export = {"type": "fuse", "id": "file", "node-name": "volume", "mountpoint": str(file), "allow-other": "on"}
    return [
        ("object-add", {"qom-type": "throttle-group", "id": "limits", "limits": limits}),
        ("blockdev-add", {**node, "discard": "unmap"}),
        ("block-export-add", {**export, "writable": True}),
    ]


def _stop_export(attachment_id: str) -> storage_daemon.StorageDaemon:
    """Stop the daemon of an attachment if it runs, remove its file, and return the daemon."""
    daemon = storage_daemon.StorageDaemon(domain_xml.VOLUME_FILES / f"{attachment_id}.qmp", storage_daemon.running())
    daemon.stop(STOP_TIMEOUT_S)
    for file in domain_xml.VOLUME_FILES.glob(f"*{attachment_id}"):
        programs.run(["umount", "--lazy", str(file)])  # A killed daemon leaves its mount behind.
        file.unlink()
    return daemon
