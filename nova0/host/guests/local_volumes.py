"""Decides when a guest opens the volumes of its own host directly. The caller holds the guest's lock for changes."""

from __future__ import annotations

import logging
from functools import partial

from nova0.config import CONF
from nova0.host.guests.records import Record, Records
from nova0.host.virt.driver import Driver
from nova0.host.virt.volumes import GuestMonitor
from nova0.host.volumes import direct
from nova0.host.volumes.connectors import Connectors
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NotSupported
from nova0.objects.states import PowerState

LOG = logging.getLogger(__name__)
MAX_ATTEMPTS = 3  # Each attempt may pause the guest.


def monitor_of(driver: Driver, records: Records, uuid: str) -> GuestMonitor | None:
    """Return a server's QEMU monitor, or None if its driver has none."""
    record = records.get(uuid)
    try:
        return (driver.for_server(record.instance) if record else driver).volumes().monitor(uuid)
    except NotSupported:
        return None


class LocalVolumes:
    """A volume that cannot be opened directly stays on its relay, so a failure never fails an operation."""

    def __init__(self, connectors: Connectors, driver: Driver, records: Records) -> None:
        self._connectors, self._driver, self._records = connectors, driver, records
        self._disks = connectors.machine.direct_disks
        self._attempts: dict[str, int] = {}

    def pending(self, record: Record) -> list[str]:
        """Return the attachments that `open` should look at. This does no I/O."""
        ids = [one.attachment_id for one in record.instance.volumes]
        if not ids or record.mirroring or not record.leased or not CONF.volume_direct_access:
            return []
        if not self._connectors.unreachable.isdisjoint(ids):  # A pause would wait for the requests of that volume.
            return []
        ids = [one.attachment_id for one in record.instance.volumes if not one.read_only]
        return [one for one in ids if one not in self._disks and self._attempts.get(one, 0) < MAX_ATTEMPTS]

    def open(self, record: Record) -> None:
        """Hand a running guest those of its local volumes that no other host or operation is using."""
        for attachment_id in self.pending(record):
            try:
                self._open(record.uuid, attachment_id)
            except (MeshError, OSError) as error:
                LOG.warning("server %s uses the slower relay for attachment %s: %s", record.uuid, attachment_id, error)

    def release(self, attachment_id: str) -> None:
        """Return an attachment to its relay, so that libvirt's view of the disk is true. Raise VolumeError."""
        self._disks.release(attachment_id)

    def reset(self, attachment_id: str) -> None:
        """Forget the attempts for an attachment whose connection is renewed or closed."""
        self._attempts.pop(attachment_id, None)

    def failures(self) -> list[tuple[str, str, str]]:
        """Return the server, the attachment and the error of each volume that a guest has failed to release."""
        disks = self._disks.by_attachment.items()
        return [(disk.state.server, id, disk.retries.failure) for id, disk in disks if disk.retries.failure]

    def _open(self, uuid: str, attachment_id: str) -> None:
        attempts = self._attempts.get(attachment_id, 0)
        self._attempts[attachment_id] = attempts + 1
        monitor = monitor_of(self._driver, self._records, uuid)
        if monitor is None or not (name := self._connectors.local_export(attachment_id)):
            self._attempts[attachment_id] = MAX_ATTEMPTS
            return
        source = self._disks.source_of(name)
        if not (source and self._is_running(uuid)):
            self._attempts[attachment_id] = attempts
            return
        state = direct.State(server=uuid, attachment_id=attachment_id, export_name=name)
        source.hand_over(state, monitor, partial(self._connectors.stand_by, attachment_id))
        if attachment_id in self._disks:
            self.reset(attachment_id)

    def _is_running(self, uuid: str) -> bool:
        found = self._driver.find(uuid)
        return found is not None and found.power_state == PowerState.RUNNING
