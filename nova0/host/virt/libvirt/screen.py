"""A running guest's screen: VNC on a socket in its folder, made again where somebody deleted it."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.host.disk import ownership
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError


def give(domain: Any, path: Path) -> None:
    """Have its QEMU listen there again. Raises DriverError (QEMU before 7.1 can't), libvirtError. On a real thread."""
    import libvirt_qemu

    where = {"type": "vnc", "addresses": [{"type": "unix", "path": str(path)}]}
    command = json.dumps({"execute": "display-update", "arguments": where})
    answer = json.loads(libvirt_qemu.qemuMonitorCommand(domain, command, 0))
    if "error" in answer:
        raise DriverError(f"QEMU: {answer['error'].get('desc', answer['error'])}")
    ownership.close_socket(path)


def close_all(conn: Any, about_of: Callable[[Any], dict[str, str] | None], directory: Callable[[str], Path]) -> None:
    """Guests of an earlier version have their VNC on TCP: from their next start on it is a socket of theirs."""
    whole = libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE
    for domain in conn.listAllDomains():
        about = about_of(domain)
        if about is None:
            continue
        folder = Path(about.get("directory") or directory(domain.UUIDString()))
        mended = guest_xml.with_own_screen(domain.XMLDesc(whole), folder)
        if mended is not None:
            conn.defineXML(mended)
        ownership.close_socket(folder / guest_xml.SCREEN)
