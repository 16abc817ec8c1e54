"""The files that a domain is defined around."""

from __future__ import annotations

import shutil
import struct
import tempfile
from pathlib import Path

from nova0.disk_image.layout import DATA_FILE_FEATURE
from nova0.host.disk import blank, copies, file_server, overlay, ownership
from nova0.host.disk.ownership import Owner
from nova0.host.virt.driver import GuestDisks, disk_name
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.domain.backup import OnDomain
from nova0.objects.errors import DriverError, ImageUnusable
from nova0.objects.instance import Instance
from nova0.system import atomic_file

_HEADER = struct.Struct(">8sQ56xQ")  # magic and version, where the backing file's name is, incompatible features


def make(instance: Instance, disks: GuestDisks, owner: Owner) -> None:
    """The disk that it boots from and its blank ones, unless they are there, and its console log. Raises DriverError,
    NoSpace, ImageUnusable, OSError."""
    root = disks.root(instance)
    owner.folder(disks.directory)
    if instance.image and (instance.rescue or not (disks.base or disks.blank)) and not file_server.exists(root):
        raise DriverError(f"the disk {root} is missing: restore it, or rebuild the server")
    boots, size_gb = root, 0 if instance.root_volume else instance.flavor.root_gb
    if instance.rescue:
        boots, size_gb = disks.directory / disk_name(instance.rescue.disk), 0
    if (disks.base or size_gb) and not file_server.exists(boots):
        local = disks.directory / boots.name
        overlay.make(local, disks.base, disks.base_format, size_gb)
        if local != boots:
            _copy_whole(local, disks.base, boots, owner)
    for path in (boots, disks.base):
        if path and file_server.exists(path):
            owner.file(path)
    for one in instance.blank_disks:
        if not (path := disks.of(instance, one)).exists():
            blank.make(path, one, blank.label_of(instance, one))
        owner.file(path)
    owner.file(disks.directory / guest_xml.CONSOLE_LOG)


def extend(on_domain: OnDomain, disk: Path, size_gb: int, owner: Owner) -> None:
    """Implement Driver.extend_root_disk."""
    if not on_domain(lambda domain: domain.isActive()):
        owner.file(disk)
        copies.extend(disk, size_gb, owner)
    elif on_domain(lambda domain: domain.blockInfo(str(disk))[0]) < size_gb * overlay.GIB:  # QEMU would also shrink it.
        on_domain(lambda domain: domain.blockResize(str(disk), size_gb << 20))  # The unit is KiB.


def check_header(disk: Path) -> None:
    """Raises ImageUnusable unless it is a qcow2 that names no other file. Its tables are not looked at: they change
    while its guest runs."""
    head = ownership.read_at(disk, 0, _HEADER.size).ljust(_HEADER.size, b"\0")
    magic, backing_file, features = _HEADER.unpack(head)
    if magic != b"QFI\xfb\0\0\0\3" or backing_file or features & DATA_FILE_FEATURE:
        raise ImageUnusable(f"{disk} is not a standalone qcow2 file: check who changed it")


def _copy_whole(local: Path, base: Path | None, shared: Path, owner: Owner) -> None:
    """A disk on shared storage stands alone: this host's cache of images dies with it. Never half there."""
    owner.folder(shared.parent)
    aside = Path(file_server.offload(lambda: tempfile.mkdtemp(prefix=".new-", dir=shared.parent)))
    try:
        fresh = aside / shared.name
        for path in filter(None, (local, base, fresh)):
            owner.file(path)
        copies.flatten(local, fresh, owner, lambda: None)
        file_server.offload(atomic_file.move, fresh, shared)
    finally:
        file_server.offload(shutil.rmtree, aside)
    local.unlink()
