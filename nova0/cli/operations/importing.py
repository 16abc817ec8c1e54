"""A disk or a libvirt domain that somebody has, as a file that can become an image. Neither is ever changed."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, BinaryIO

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.cli.servers import adding_images
from nova0.disk_image import layout
from nova0.disk_image.unpacking import detection
from nova0.host.virt.libvirt.guest_xml import NAMESPACE
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects import server_properties
from nova0.system import free_space
from nova0.system.packages import local_name

_OTHER_STORAGE = {
    "shared directory": "filesystem",
    "LUN": "disk[@device='lun']",
    "CD": "disk[@device='cdrom']",
    "floppy disk": "disk[@device='floppy']",
}


@dataclass(frozen=True, kw_only=True)
class Found:
    disk: Path
    disk_format: str
    size_gb: int
    bases: list[str]  # files under it, which are copied with it
    vcpus: int = 1
    memory_mb: int = 512
    properties: dict[str, str] = field(default_factory=dict)
    further: list[Found] = field(default_factory=list)  # a domain's disks that it does not boot from
    notes: list[str] = field(default_factory=list)  # Each names storage of the source that the copy lacks or moves.
    unpacked: BinaryIO | None = None  # If `disk` had to be unpacked, this temporary file has the result.
    exact_size: dict[str, int] = field(default_factory=dict)  # These sizes of a flavor override those above.
    metadata: dict[str, str] = field(default_factory=dict)

    @property
    def warning(self) -> str:
        """Return a sentence about the state that the import leaves behind, or an empty string."""
        names = {"hw_firmware_type": "UEFI variables", "hw_tpm_version": "TPM contents"}
        lost = " and ".join(what for name, what in names.items() if name in self.properties)
        whose = "machine" if self.unpacked else "domain"
        return lost and f"The {whose}'s {lost} are not copied (docs/reference/guest-hardware.md, Firmware and devices)."

    def __str__(self) -> str:
        return " with ".join([f"{self.disk} ({self.size_gb} GiB)", *self.bases])


def find(source: str, uri: str, *, must_boot: bool = True, stack: ExitStack | None = None, quiet: bool = True) -> Found:
    """Return the file of that name, or else the domain. Raise Failure if it is in use, is no disk, or cannot boot.

    Unpacked files exist until `stack` closes or, without one, as long as the result.
    """
    if Path(source).exists() or "/" in source:
        return _file(stack or ExitStack(), Path(source).absolute(), must_boot=must_boot, quiet=quiet)
    domain = ET.fromstring(_definition(source, uri))  # noqa: S314  libvirt's own answer
    if domain.find(f"metadata/{{{NAMESPACE}}}guest") is not None:
        raise Failure(f"{source} is already a nova0 server: use `nova0 snapshot SERVER` to create an image of it")
    if domain.findtext("os/kernel"):
        raise Failure(f"{source} boots a kernel outside its disk, but an imported server boots from its disk")
    disks = domain.findall("devices/disk[@device='disk']")
    if not disks:
        raise Failure(f"{source} has no disk: there is nothing to import")
    disks.sort(key=lambda disk: min((int(boot.get("order", "1")) for boot in disk.iterfind("boot")), default=2**32))
    return _disk(
        *_place(source, disks[0]),
        vcpus=int(domain.findtext("vcpu", "1")),
        memory_mb=int(domain.findtext("memory", "0")) // 1024,
        properties=image_properties(domain, disks[0]),
        further=[_disk(*_place(source, disk)) for disk in disks[1:]],
        notes=[
            f"the domain's {kind} {' '.join(source.attrib.values())} is not copied"
            for kind, path in _OTHER_STORAGE.items()
            for source in domain.iterfind(f"devices/{path}/source")
        ],
    )


def image_properties(domain: ET.Element, root_disk: ET.Element) -> dict[str, str]:
    """Return the image properties that give a server the domain's firmware, buses and device models."""

    def attribute(path: str, name: str, parent: ET.Element = domain) -> str:
        return next((element.get(name, "") for element in parent.iterfind(path)), "")

    machine, bus = attribute("os/type", "machine"), attribute("target", "bus", root_disk)
    is_uefi = attribute("os", "firmware") == "efi" or attribute("os/loader", "type") == "pflash"
    has_keys = attribute("os/firmware/feature[@name='enrolled-keys']", "enabled")
    is_secure = has_keys == "yes" or (not has_keys and attribute("os/loader", "secure") == "yes")
    tpm_version = attribute("devices/tpm/backend[@type='emulator']", "version")
    found = {
        "hw_machine_type": "q35" if "q35" in machine else "virt" if machine.startswith("virt") else "pc",
        "hw_firmware_type": "uefi" if is_uefi else "",
        "os_secure_boot": "required" if is_uefi and is_secure else "",
        "hw_tpm_version": tpm_version,
        "hw_tpm_model": attribute("devices/tpm", "model") if tpm_version else "",
        "hw_disk_bus": bus,
        "hw_scsi_model": attribute("devices/controller[@type='scsi']", "model") if bus == "scsi" else "",
        "hw_vif_model": attribute("devices/interface/model", "type"),
        "os_type": "windows" if domain.find("features/hyperv") is not None else "",
    }
    if found["hw_scsi_model"].startswith("virtio"):  # libvirt also has the transitional variants.
        found["hw_scsi_model"] = "virtio-scsi"
    return {name: value for name, value in found.items() if value not in ("", "virtio")}


def _place(domain: str, disk: ET.Element) -> tuple[Path, str]:
    """With its format."""
    for one in disk.iterfind("source"):
        if place := one.get("file") or one.get("dev"):
            return Path(place), next((driver.get("type", "raw") for driver in disk.iterfind("driver")), "raw")
    raise Failure(f"{domain} has a disk that is not a local file or device: copy it to a file, and import each file")


@contextmanager
def copied(found: Found) -> Iterator[Path]:
    """Yield a temporary, self-contained qcow2 disk or root file system. qemu-img locks a disk while it copies it."""
    source = Path(f"/proc/{os.getpid()}/fd/{found.unpacked.fileno()}") if found.unpacked else found.disk
    if found.unpacked and found.disk_format != "raw":
        yield source
        return
    scratch = adding_images.scratch_directory() or tempfile.gettempdir()
    with tempfile.TemporaryFile(dir=scratch) as file:  # It disappears even after a kill.
        copy = Path(f"/proc/{os.getpid()}/fd/{file.fileno()}")
        needed = json.loads(_qemu_img("measure", "--output=json", "-f", found.disk_format, "-O", "qcow2", str(source)))
        try:
            free_space.require("a copy of the disk", (Path(scratch), needed["required"]))
        except free_space.NotEnoughSpace as error:
            raise Failure(f"{error}: set TMPDIR to a directory on a larger disk") from None
        _qemu_img("convert", "-f", found.disk_format, "-O", "qcow2", str(source), str(copy))
        yield copy


def _definition(name: str, uri: str) -> str:
    try:
        libvirt.registerErrorHandler(lambda *ignored: None, None)
    except ImportError:
        raise Failure(f"there is no file {name}; for a domain, install nova0[libvirt]") from None
    try:
        with libvirt.openReadOnly(uri) as connection:
            domain = connection.lookupByName(name)
            if domain.isActive() or domain.hasManagedSaveImage():
                raise Failure(
                    f"{name} is not shut down, so a copy would be inconsistent: run `virsh shutdown {name}` first"
                )
            return str(domain.XMLDesc())
    except libvirt.libvirtError as error:
        raise Failure(f"there is no file {name}, and no such domain at {uri} (--connect): {error}") from None


def _disk(path: Path, disk_format: str = "", **more: Any) -> Found:
    path = path.absolute()
    chain = json.loads(
        _qemu_img("info", "--backing-chain", "--output=json", *(["-f", disk_format] if disk_format else []), str(path))
    )
    for one in chain:
        if one["format"] not in ("qcow2", "raw") or one.get("format-specific", {}).get("data", {}).get("data-file"):
            raise Failure(
                f"{one['filename']} is not a plain qcow2 or raw disk: convert it with `qemu-img convert -O qcow2`"
            )
    size_gb, bases = -(-chain[0]["virtual-size"] // 1024**3), [one["filename"] for one in chain[1:]]
    return Found(disk=path, disk_format=chain[0]["format"], size_gb=size_gb, bases=bases, **more)


def _file(stack: ExitStack, path: Path, *, must_boot: bool, quiet: bool) -> Found:
    """Identify a file before qemu-img sees it, because qemu-img calls every unknown format raw."""
    try:
        if path.is_fifo():
            raise Failure(f"{path} is a pipe: save its data to a file first")
        with path.open("rb") as file:
            head, kind = file.read(layout.HEAD_BYTES), detection.identify(file.fileno())
            if not head:
                raise Failure(f"{path} is empty: export or copy it again")
            if kind == detection.UNKNOWN and not file.seek(0, os.SEEK_END) % detection.SECTOR:
                kind = "raw"  # Whole sectors without any known signature may be a disk, such as an encrypted one.
            if kind == detection.UNKNOWN and b"\0" not in head:
                raise Failure(f"{path} is text, not a disk: it begins with {head[:24]!r}")
        # A volume may hold any data. A qcow2 file may have backing files, which the confirmation names.
        if kind in detection.READY or (not must_boot and kind in ("squashfs", detection.UNKNOWN)):
            return _disk(path, "qcow2" if kind == "qcow2" else "raw")
        found = _unpacked(stack, path, Progress(quiet=quiet))
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}: nothing was imported") from None
    if found.disk_format == layout.ROOT_TAR and not must_boot:
        raise Failure(f"{path} is the root file system of a container, not a disk: import it without --volume")
    return found


def _unpacked(stack: ExitStack, path: Path, progress: Progress) -> Found:
    try:
        file = stack.enter_context(path.open("rb"))
        disks, hardware = adding_images.unpack(stack, file, str(path), progress, single_disk=False)
    finally:
        progress.end()
    found = []
    for disk in disks:
        # A container's file system needs more space than its archive.
        size = disk.virtual_size * 3 // 2 if disk.disk_format == layout.ROOT_TAR else disk.virtual_size
        size_gb = max(hardware.disk_gb, -(-size // layout.GIB), disk.contents.min_disk_gb if disk.contents else 0)
        disk_format = "raw" if disk.disk_format == "iso" else disk.disk_format
        found.append(Found(disk=path, disk_format=disk_format, size_gb=size_gb, bases=[], unpacked=disk.file))
    properties, metadata = hardware.image_properties(), {}
    notes = hardware.notes + [disk.contents.warning for disk in disks if disk.contents and disk.contents.warning]
    for key, value, limit in (
        (server_properties.START_ORDER, hardware.start_order, server_properties.MAX_START_ORDER),
        (server_properties.START_DELAY, hardware.start_delay_s, server_properties.MAX_START_DELAY_S),
    ):
        if value is not None:
            metadata[key] = str(min(value, limit))
            notes += [f"{key} is reduced from {value} to its limit of {limit}"] * (value > limit)
    return replace(
        found[0],
        vcpus=hardware.vcpus,
        memory_mb=hardware.memory_mb,
        properties=properties,
        further=found[1:],
        notes=notes,
        exact_size={str(key): value for key, value in hardware.exact_size.items()},
        metadata=metadata,
    )


def _qemu_img(*words: str) -> str:
    try:
        done = subprocess.run(["qemu-img", *words], capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise Failure(f"qemu-img was not found: install {local_name('qemu-utils')}") from None
    if done.returncode:
        raise Failure(f"{' '.join(done.stderr.split())}: nothing was imported")
    return done.stdout
