"""A disk or a libvirt domain that somebody has, as a file that can become an image. Neither is ever changed."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from nova0.cli.failure import Failure
from nova0.disk_image import layout
from nova0.host.virt.libvirt.guest_xml import NAMESPACE
from nova0.host.virt.libvirt.library import libvirt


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

    @property
    def warning(self) -> str:
        """Return a sentence about the state that the import leaves behind, or an empty string."""
        names = {"hw_firmware_type": "UEFI variables", "hw_tpm_version": "TPM contents"}
        lost = " and ".join(what for name, what in names.items() if name in self.properties)
        return lost and f"The domain's {lost} are not copied (docs/reference/guest-hardware.md, Firmware and devices)."

    def __str__(self) -> str:
        return " with ".join([f"{self.disk} ({self.size_gb} GiB)", *self.bases])


def find(source: str, uri: str, *, must_boot: bool = True) -> Found:
    """Return the file of that name, or else the domain. Raise Failure if it is in use, is no disk, or cannot boot."""
    if Path(source).exists() or "/" in source:
        found = _disk(Path(source))
        if found.disk_format == "raw":
            _check_is_disk(found.disk, must_boot=must_boot)
        return found
    domain = ET.fromstring(_definition(source, uri))  # noqa: S314  libvirt's own answer
    if domain.find(f"metadata/{{{NAMESPACE}}}guest") is not None:
        raise Failure(f"{source} is already a nova0 server: use `nova0 snapshot` to create an image of it")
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
    """A qcow2 that stands alone, for as long as this holds. qemu-img locks the disk meanwhile."""
    with tempfile.TemporaryDirectory(prefix="nova0-import-", dir=os.environ.get("TMPDIR", "/var/tmp")) as folder:  # noqa: S108 - a folder of its own; /tmp may be memory
        copy = Path(folder) / "disk.qcow2"
        _qemu_img("convert", "-f", found.disk_format, "-O", "qcow2", str(found.disk), str(copy))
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


def _check_is_disk(path: Path, *, must_boot: bool) -> None:
    """Refuse a file that qemu-img calls raw only because it does not know the format."""
    try:
        with open(path, "rb") as file:
            head, size = file.read(layout.HEAD_BYTES), file.seek(0, os.SEEK_END)
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}: nothing was imported") from None
    if name := layout.packed(head):
        raise Failure(
            f"{path} is a {name} file, not a disk: unpack it, and import the qcow2 or raw disk that it contains"
        )
    if (name := layout.detect(head)) not in ("raw", "iso"):
        raise Failure(f"{path} is a {name} file: convert it with `qemu-img convert -O qcow2`")
    if must_boot and head.startswith(b"hsqs"):
        raise Failure(f"{path} is a SquashFS file system, which cannot boot: use --volume to import it as a volume")
    if size % 512 and b"\0" not in head:
        raise Failure(f"{path} is text, not a disk: it begins with {head[:24]!r}")


def _qemu_img(*words: str) -> str:
    try:
        done = subprocess.run(["qemu-img", *words], capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise Failure("qemu-img was not found: install qemu-utils") from None
    if done.returncode:
        raise Failure(f"{' '.join(done.stderr.split())}: nothing was imported")
    return done.stdout
