"""Reads and writes the `hostdev` elements of a domain's XML."""

from __future__ import annotations

import xml.etree.ElementTree as ET

_MARK = "ua-pci-"  # The device alias starts with this if nova0 added the device.
_FIELDS = ("domain", "bus", "slot", "function")


def addresses(definition: str) -> set[str]:
    """Return the host addresses of all PCI devices of a domain, including those that are attached as interfaces."""
    domain = ET.fromstring(definition)  # noqa: S314  The text comes from libvirt.
    paths = ("hostdev[@type='pci']/source/address", "interface//source/address[@type='pci']")
    return {_address(one) for path in paths for one in domain.iterfind(f"devices/{path}")}


def assigned(definition: str) -> dict[str, str]:
    """Return the flavor's alias for the address of each device that `with_devices` added."""
    found = {}
    for device in ET.fromstring(definition).iterfind("devices/hostdev[@type='pci']"):  # noqa: S314
        for name in (one.attrib["name"] for one in device.iterfind("alias")):
            if name.startswith(_MARK):
                found[_address(device.findall("source/address")[0])] = name.removeprefix(_MARK).rpartition("-")[0]
    return found


def with_devices(definition: str, aliases: dict[str, str]) -> str:
    """Return the definition with these devices added. `aliases` has the flavor's alias for each address."""
    domain = ET.fromstring(definition)  # noqa: S314  The text comes from guest_xml.
    devices = domain.findall("devices")[0]
    for number, (address, alias) in enumerate(aliases.items()):
        if devices.find("controller[@model='pcie-root']") is not None:  # The spare ports must stay free for hotplug.
            ET.SubElement(devices, "controller", type="pci", model="pcie-root-port")
        device = ET.SubElement(devices, "hostdev", mode="subsystem", type="pci", managed="yes")
        ET.SubElement(device, "driver", name="vfio")
        fields = zip(_FIELDS, address.replace(".", ":").split(":"), strict=True)
        ET.SubElement(ET.SubElement(device, "source"), "address", {name: f"0x{value}" for name, value in fields})
        ET.SubElement(device, "alias", name=f"{_MARK}{alias}-{number}")
    ET.indent(domain)
    return ET.tostring(domain, encoding="unicode") + "\n"


def _address(element: ET.Element) -> str:
    return "{:04x}:{:02x}:{:02x}.{:x}".format(*(int(element.get(name, "0"), 16) for name in _FIELDS))
