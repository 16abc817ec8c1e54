"""Finding a cluster's domains, and what state each is in."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from nova0.host.virt.driver import Found
from nova0.host.virt.libvirt import console_log, domain_state, guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.host import Exits
from nova0.objects.states import PowerState


def by_uuid(conn: Any, uuid: str) -> Any:
    """The domain, whoever made it; None where there is none."""
    try:
        return conn.lookupByUUIDString(uuid)
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
            return None
        raise


def about(domain: Any, cluster_id: str) -> dict[str, str] | None:
    """Our element of its metadata; None for a guest that is not this cluster's."""
    try:
        text = domain.metadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, guest_xml.NAMESPACE)
    except libvirt.libvirtError as error:
        if error.get_error_code() in (libvirt.VIR_ERR_NO_DOMAIN_METADATA, libvirt.VIR_ERR_NO_DOMAIN):
            return None
        raise
    ours = guest_xml.metadata_xml(text)
    return ours if ours.get("cluster") == cluster_id else None


def found(domain: Any, cluster_id: str, instances: Path) -> Found | None:
    """None for a guest that is not this cluster's, or was removed meanwhile."""
    ours = about(domain, cluster_id)
    if ours is None:
        return None
    log = Path(ours.get("directory") or instances / domain.UUIDString()) / guest_xml.CONSOLE_LOG
    try:
        state, why = domain.state()[:2]
        saved = state == libvirt.VIR_DOMAIN_SHUTOFF and domain.hasManagedSaveImage()
        reason, no_space = domain_state.reason(
            domain, state, why, lambda: console_log.tail(log, domain_state.LAST_BYTES)
        )
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
            return None
        raise
    disk_error = state == libvirt.VIR_DOMAIN_PAUSED and why == libvirt.VIR_DOMAIN_PAUSED_IOERROR
    return Found(
        uuid=domain.UUIDString(),
        power_state=PowerState.SUSPENDED if saved else domain_state.power_state(state),
        generation=int(ours.get("generation", 0)),
        reason=reason,
        disk_error=disk_error,
        no_space=no_space,
        exits=Exits(failure="" if disk_error else domain_state.failure(reason, domain.UUIDString())),
    )


def other_definitions(conn: Any, uuid: str) -> list[str]:
    """The XML of every domain but that one, also of those that are not ours."""
    texts = []
    for domain in conn.listAllDomains():
        try:
            texts += [] if domain.UUIDString() == uuid else [domain.XMLDesc()]
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
                raise
    return texts
