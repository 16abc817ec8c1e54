"""Interfaces of a domain, in its definition and in the running guest."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from typing import Any

from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError


def attach(domain: Any, mac: str, interface: ET.Element) -> None:
    """Where it is missing. One that the guest has not let go of since a detach is its own again, if it is the same
    port. Raises DriverError, libvirtError (no free slot)."""
    if mac in not_released(domain) and _tap(by_mac(domain, live=True).get(mac, interface)) != _tap(interface):
        raise DriverError(f"the guest has not released the detached interface {mac}: reboot it first")
    flags = 0 if mac in by_mac(domain, live=False) else libvirt.VIR_DOMAIN_AFFECT_CONFIG
    if domain.isActive() and mac not in by_mac(domain, live=True):
        flags |= libvirt.VIR_DOMAIN_AFFECT_LIVE
    if flags:
        domain.attachDeviceFlags(ET.tostring(interface, encoding="unicode"), flags)


def detach(domain: Any, mac: str) -> None:
    """libvirt waits five seconds for the guest. One that is paused or does not listen keeps a dead device until it lets
    go or is restarted."""
    if mac not in by_mac(domain, live=False):
        return
    for live in (True, False) if domain.isActive() else (False,):
        if (interface := by_mac(domain, live=live).get(mac)) is not None:
            flags = libvirt.VIR_DOMAIN_AFFECT_LIVE if live else libvirt.VIR_DOMAIN_AFFECT_CONFIG
            domain.detachDeviceFlags(ET.tostring(interface, encoding="unicode"), flags)


def not_released(domain: Any) -> set[str]:
    """MACs that the running guest has and its definition has not."""
    return by_mac(domain, live=True).keys() - by_mac(domain, live=False).keys()


def _tap(interface: ET.Element) -> list[str | None]:
    return [target.get("dev") for target in interface.iterfind("target")]


def by_mac(domain: Any, *, live: bool) -> dict[str, ET.Element]:
    tree = ET.fromstring(domain.XMLDesc(0 if live else libvirt.VIR_DOMAIN_XML_INACTIVE))  # noqa: S314  libvirt's own
    return {mac.attrib["address"]: one for one in tree.iterfind("devices/interface") for mac in one.iterfind("mac")}
