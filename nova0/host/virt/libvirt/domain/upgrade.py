"""Updates the definitions that earlier releases stored in libvirt. The changes apply from a guest's next start."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.host.disk import ownership
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.domain import cpu_check, lookup
from nova0.host.virt.libvirt.library import libvirt


def update_definitions(conn: Any, cluster_id: str, directory: Callable[[str], Path]) -> None:
    """Move each guest's VNC from TCP to a private socket, and turn off the CPU check. This runs on a native thread."""
    for domain in conn.listAllDomains():
        about = lookup.about(domain, cluster_id)
        if about is None:
            continue
        folder = Path(about.get("directory") or directory(domain.UUIDString()))
        stored = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)
        updated = guest_xml.with_own_screen(stored, folder) or stored
        updated = cpu_check.disabled_in(updated) or updated
        if updated != stored:
            conn.defineXML(updated)
        ownership.close_socket(folder / guest_xml.SCREEN)
