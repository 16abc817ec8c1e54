"""Derives the XML of a template and of a clone from a server's ordinary definition. These are pure functions.

All three have the same devices at the same addresses, except that only templates and clones have the identity
channel, and that they have no balloon.
"""

from __future__ import annotations

import hashlib
import json
import xml.etree.ElementTree as ET
from pathlib import Path

from nova0.host.virt.libvirt.domain import clone_memory
from nova0.objects.instance import Instance
from nova0.objects.instant import CHANNEL, TEMPLATE_SKU

# Linux hides an SMBIOS UUID of zeros. Clones would otherwise report the UUID of the server that made their template.
_ANONYMOUS_SMBIOS = f"type=1,uuid=00000000-0000-0000-0000-000000000000,serial=none,sku={TEMPLATE_SKU}"


def template_key(instance: Instance, definition: str, hypervisor_version: int) -> str:
    """Return a name that is equal for two servers only if they belong to one project and can share a template."""
    domain = _parse(definition.replace(instance.uuid, "UUID"))
    _remove(domain, "name", "metadata")
    clone_memory.remove_balloon(domain)  # An earlier release's template has one, so it must have another key.
    for interface in domain.iterfind("devices/interface"):
        _remove(interface, "mac", "target", "mtu")
    images = [(part.id, part.sha512) for part in instance.made_of]
    parts = [instance.project_id, images, instance.flavor.root_gb, hypervisor_version, _text(domain)]
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:32]


def template(definition: str, memory: Path, socket: Path) -> str:
    """Return the XML of a guest that writes its memory to a file, and whose NICs have no link."""
    domain = _for_cloning(definition, socket)
    for interface in domain.iterfind("devices/interface"):
        ET.SubElement(interface, "link", state="down")
    clone_memory.set_backend(domain, memory, "-smbios", _ANONYMOUS_SMBIOS, shared=True)
    return _text(domain)


def clone(definition: str, memory: Path, socket: Path, hypervisor_version: int) -> str:
    """Return the XML of a guest that maps a template's memory copy-on-write and waits for its device state."""
    domain = _for_cloning(definition, socket)
    read_only = hypervisor_version >= clone_memory.READ_ONLY_SINCE
    clone_memory.set_backend(domain, memory, "-incoming", "defer", read_only=read_only)
    if domain.get("type") == "qemu":
        # libvirt then reads the CPU's features with two monitor commands instead of 400. That method misses the
        # features in model-specific registers, which only KVM guests have.
        capabilities = ET.SubElement(domain, f"{{{clone_memory.QEMU_NAMESPACE}}}capabilities")
        ET.SubElement(capabilities, f"{{{clone_memory.QEMU_NAMESPACE}}}del", capability="cpu-unavailable-features")
    return _text(domain)


def channel(running: str) -> str | None:
    """Return the identity channel of a running domain. Only a template or an unconfirmed clone has one."""
    found = _parse(running).find(f"devices/channel/target[@name='{CHANNEL}']/..")
    return None if found is None else _text(found)


def nic_aliases(running: str) -> list[str]:
    """Return QEMU's names for the NICs of a running domain."""
    return [alias.attrib["name"] for alias in _parse(running).iterfind("devices/interface/alias")]


def _for_cloning(definition: str, socket: Path) -> ET.Element:
    domain = _parse(definition)
    clone_memory.remove_balloon(domain)
    element = ET.SubElement(domain.findall("devices")[0], "channel", type="unix")
    ET.SubElement(element, "source", mode="connect", path=str(socket))
    ET.SubElement(element, "target", type="virtio", name=CHANNEL)
    return domain


def _remove(parent: ET.Element, *tags: str) -> None:
    parent[:] = [child for child in parent if child.tag not in tags]


def _parse(text: str) -> ET.Element:
    return ET.fromstring(text)  # noqa: S314 - libvirt wrote it.


def _text(element: ET.Element) -> str:
    return ET.tostring(element, encoding="unicode")
