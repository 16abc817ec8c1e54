"""Keeps a guest's own reboot from looking like a power-off. libvirt destroys such a domain and creates another."""

from __future__ import annotations

from typing import Any

from nova0.host.virt.libvirt.events import SHUTDOWN_BY_GUEST, Events
from nova0.host.virt.libvirt.library import libvirt

MAX_WAITS = 4  # libvirt waits 30 seconds for a domain's current job.


def wait_for_outcome(domain: Any) -> None:
    """Wait until libvirt has destroyed or restarted a guest that has shut down. This runs on a native thread."""
    for waits_left in reversed(range(MAX_WAITS)):
        try:
            if domain.state()[:2] == [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_SHUTDOWN]:
                domain.setAutostart(domain.autostart())  # This changes nothing, but queues behind the job.
            return
        except libvirt.libvirtError as error:
            if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
                return
            if error.get_error_code() != libvirt.VIR_ERR_OPERATION_TIMEOUT or not waits_left:
                raise


class XenEvents(Events):
    """Drops the event "stopped" of a rebooted guest, which arrives after "started" and has the former domain ID."""

    def subscribe(self, conn: Any) -> None:
        self._domain_ids: dict[str, int] = {}
        super().subscribe(conn)

    def _on_libvirt_thread(self, conn: Any, domain: Any, event: int, detail: int, opaque: Any) -> None:
        uuid = domain.UUIDString()
        if event == libvirt.VIR_DOMAIN_EVENT_STARTED:
            self._domain_ids[uuid] = domain.ID()
        elif event == libvirt.VIR_DOMAIN_EVENT_STOPPED:
            if detail == libvirt.VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN:
                if self._domain_ids.get(uuid, domain.ID()) != domain.ID():
                    return
                super()._on_libvirt_thread(conn, domain, *SHUTDOWN_BY_GUEST, opaque)
            self._domain_ids.pop(uuid, None)
        super()._on_libvirt_thread(conn, domain, event, detail, opaque)
