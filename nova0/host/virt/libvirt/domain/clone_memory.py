"""Defines the memory backend of a guest that was started as a clone of a template.

libvirt cannot name the file behind a guest's memory, so a clone gets a backend of its own on QEMU's command line. A
migration stream identifies memory by the backend's ID. Every QEMU that continues the guest, after a live migration or
a suspend, therefore needs a backend with that ID. Those backends use anonymous memory and do not need the template.
"""

from __future__ import annotations

import json
import xml.etree.ElementTree as ET
from pathlib import Path
from typing import Any

from nova0.host.virt.libvirt.library import libvirt

QEMU_NAMESPACE = "http://libvirt.org/schemas/domain/qemu/1.0"
BACKEND_ID = "nova0-memory"
READ_ONLY_SINCE = 8_002_000  # QEMU 8.2 added the property rom, without which read-only memory is a ROM.
_COMMAND_LINE, _ARGUMENT = f"{{{QEMU_NAMESPACE}}}commandline", f"{{{QEMU_NAMESPACE}}}arg"
_SELECTION = f"memory-backend={BACKEND_ID}"

ET.register_namespace("qemu", QEMU_NAMESPACE)


def has_backend(domain: ET.Element) -> bool:
    """Return whether the XML of a running domain, with or without namespaces, selects the backend of a clone."""
    return any(one.get("value") == _SELECTION for one in domain.iterfind("{*}commandline/{*}arg"))


def size_bytes(domain: ET.Element) -> int:
    """Return the memory size in a domain's XML as libvirt prints it."""
    return int(domain.findtext("memory", "")) * 1024


def set_backend(
    domain: ET.Element, file: Path | None = None, *arguments: str, shared: bool = False, read_only: bool = False
) -> None:
    """Replace a domain's extra QEMU arguments with the backend and `arguments`. Without `file`, memory is anonymous."""
    backend: dict[str, object] = {"qom-type": "memory-backend-ram", "id": BACKEND_ID, "size": size_bytes(domain)}
    if file is not None:
        backend |= {"qom-type": "memory-backend-file", "mem-path": str(file), "share": shared}
    if read_only:
        backend |= {"readonly": True, "rom": "off"}  # The guest can still write to its private copy.
    for earlier in domain.findall(_COMMAND_LINE):
        domain.remove(earlier)
    command_line = ET.SubElement(domain, _COMMAND_LINE)
    for value in ("-object", json.dumps(backend), "-machine", _SELECTION, *arguments):
        ET.SubElement(command_line, _ARGUMENT, value=value)


def remove_balloon(domain: ET.Element) -> None:
    """Remove the balloon. For each page that a clone gave it, QEMU would punch a hole into the template's file."""
    for balloon in domain.iterfind("devices/memballoon"):
        balloon.clear()
        balloon.set("model", "none")


def detach_saved_guest(domain: Any) -> None:
    """Make a suspended clone resume into anonymous memory. Other guests are unchanged. This runs on a native thread."""
    if domain.hasManagedSaveImage():
        saved = ET.fromstring(domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_SAVE_IMAGE_XML_SECURE))  # noqa: S314
        if has_backend(saved):
            set_backend(saved)
            domain.managedSaveDefineXML(ET.tostring(saved, encoding="unicode"))
