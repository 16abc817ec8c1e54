"""Gives the volume code access to a guest's QEMU monitor, and hides the short pauses that this code needs."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from nova0.host.disk import ownership
from nova0.host.guests.locks import Locks
from nova0.host.virt.driver import Found
from nova0.host.virt.libvirt import guest_xml, tap_grip
from nova0.host.virt.libvirt.library import execute_qmp, libvirt
from nova0.host.virt.volumes import GuestMonitor
from nova0.objects.states import PowerState
from nova0.system import threads


@dataclass
class HiddenPauses:
    """Tracks the pauses of `DomainMonitor.paused`. A change of a guest's power state holds the guest's lock."""

    locks: Locks = field(default_factory=Locks)
    uuids: set[str] = field(default_factory=set)

    def mask(self, uuid: str, find: Callable[[], Found | None]) -> Found | None:
        """Call `find` on a native thread, and report a guest in such a pause as running."""
        was_hidden, found = uuid in self.uuids, find()
        if found and found.power_state == PowerState.PAUSED and not found.reason and (was_hidden or uuid in self.uuids):
            return replace(found, power_state=PowerState.RUNNING)
        return found


@dataclass
class DomainMonitor(GuestMonitor):
    """`directory` contains the guest's local disks."""

    uuid: str
    uid: int
    directory: Path
    on_domain: Callable[[Callable[[Any], Any]], Any]
    pauses: HiddenPauses

    def pid(self) -> int | None:
        try:
            return threads.offload(tap_grip.process_of, self.uuid, self.uid)
        except OSError:
            return None

    def device_id(self, attachment_id: str) -> str | None:
        disk = guest_xml.volumes(self.on_domain(lambda domain: domain.XMLDesc())).get(attachment_id)
        return None if disk is None else disk.findall("alias")[0].attrib["name"]

    def execute(self, command: str, arguments: dict[str, Any], descriptor: int | None = None) -> Any:
        return self.on_domain(lambda domain: execute_qmp(domain, command, arguments, descriptor))

    @contextmanager
    def paused(self, marker: Path) -> Iterator[None]:
        threads.offload(self._flush_disks)
        with self.pauses.locks.hold(self.uuid):
            if self.on_domain(lambda domain: domain.state()[0]) == libvirt.VIR_DOMAIN_RUNNING:
                marker.touch()
            if not marker.exists():
                yield
                return
            self.pauses.uuids.add(self.uuid)
            try:
                self.on_domain(lambda domain: domain.suspend())
                yield
            finally:
                try:
                    self.on_domain(_resume)
                    marker.unlink()
                finally:
                    self.pauses.uuids.discard(self.uuid)

    def _flush_disks(self) -> None:
        """Write the page cache of the guest's local disks, which QEMU would otherwise do during the pause."""
        for path in self.directory.glob("*.qcow2"):
            with suppress(OSError), ownership.opened(path, 0) as descriptor:
                os.fdatasync(descriptor)


def _resume(domain: Any) -> None:
    if domain.state()[0] == libvirt.VIR_DOMAIN_PAUSED:
        domain.resume()
