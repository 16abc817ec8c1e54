"""The CD in a domain's drive, in the running guest and in its definition."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from pathlib import Path
from typing import Any

from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError


def change(domain: Any, medium: Path | None) -> None:
    """Also where the guest has locked the tray. Raises DriverError, libvirtError."""
    if not domain.isActive() and domain.hasManagedSaveImage():
        raise DriverError("the CD cannot be changed while the server is suspended: resume it first")
    for live in (True, False) if domain.isActive() else (False,):
        tree = ET.fromstring(domain.XMLDesc(0 if live else libvirt.VIR_DOMAIN_XML_INACTIVE))  # noqa: S314  libvirt's own
        drive = tree.find(f"devices/disk/alias[@name='{guest_xml.DRIVE}']/..")
        if drive is None:
            if medium is not None:
                raise DriverError("the server is running without a CD drive: stop it first")
        elif [one.get("file") for one in drive.iterfind("source[@file]")] != ([str(medium)] if medium else []):
            where = libvirt.VIR_DOMAIN_AFFECT_LIVE if live else libvirt.VIR_DOMAIN_AFFECT_CONFIG
            domain.updateDeviceFlags(_holding(drive, medium), where | libvirt.VIR_DOMAIN_DEVICE_MODIFY_FORCE)


def _holding(drive: ET.Element, medium: Path | None) -> str:
    """The format is said each time: libvirt forgets it of an empty drive."""
    made = ET.Element("disk", type="file", device="cdrom")
    ET.SubElement(made, "driver", name="qemu", type="raw")
    if medium is not None:
        ET.SubElement(made, "source", file=str(medium))
    for part in drive:
        if part.tag not in ("driver", "source", "backingStore"):
            part.attrib.pop("tray", None)
            made.append(part)
    return ET.tostring(made, encoding="unicode")
