"""Prepares the raw image and the config drive that a deploy writes to a node."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

from msgspec.structs import replace

from nova0.host.disk import overlay
from nova0.host.metadata import vendor_data
from nova0.host.virt.driver import GuestDisks
from nova0.objects.errors import ImageUnusable, NoSpace
from nova0.objects.instance import Instance
from nova0.objects.metadata import config_drive_tree
from nova0.objects.network.topology import FixedIpv4
from nova0.system import programs
from nova0.system.threads import offload


def raw_image(disks: GuestDisks, work: Path) -> Path:
    """Return the image in raw format, converted into `work` if necessary. Raise ImageUnusable or NoSpace."""
    image = disks.base
    if image is None:
        raise ImageUnusable("checking the image: a bare-metal server needs an image")
    if disks.base_format != "raw":
        overlay.stands_alone(image, disks.base_format)
        source, image = image, work / "image.raw"
        done = programs.run(["qemu-img", "convert", "-f", disks.base_format, "-O", "raw", str(source), str(image)])
        if done.returncode:
            kind = NoSpace if "No space left" in done.stderr else ImageUnusable
            raise kind(f"converting the image: {done.stderr.strip()[-300:]}")
    with open(image, "rb") as file:
        first_sector = file.read(512)
    # A GPT disk also has an entry here, in its protective MBR.
    if first_sector[510:] != b"\x55\xaa" or not any(first_sector[446:510]):
        raise ImageUnusable("checking the image: it has no partition table: upload an image of a whole disk")
    return image


def sha256(path: Path) -> str:
    def digest() -> str:
        with open(path, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()

    return offload(digest)


def config_drive(instance: Instance, mac: str, work: Path) -> Path:
    """Write a config drive that gives the port's addresses statically to the NIC with this MAC address."""
    from nova0.host.disk.config_drive import write

    ports = tuple(
        replace(
            port,
            mac=mac,
            addresses=tuple(replace(one, dhcp=False) if isinstance(one, FixedIpv4) else one for one in port.addresses),
        )
        for port in instance.ports
    )
    tags = {mac: tag} if (tag := next(iter(instance.device_tags.values()), "")) else {}
    described = replace(instance, ports=ports, device_tags=tags)
    path = work / "config-drive.iso"
    write(config_drive_tree(described, os.urandom(512), vendor_data.configured()), path)
    return path
