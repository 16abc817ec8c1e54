"""The connectors through which this host's guests reach their volumes. The caller holds the instance's lock."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

from nova0.host.guests.records import Record, Records
from nova0.host.virt.driver import Driver
from nova0.host.volumes.connectors import Connectors
from nova0.objects.errors import VolumeError
from nova0.objects.instance import Instance
from nova0.objects.volume import AttachedVolume
from nova0.rpcapi.conductor import ConductorAPI


class Volumes:
    def __init__(
        self, connectors: Connectors, driver: Driver, records: Records, conductor: Callable[[], ConductorAPI]
    ) -> None:
        self.connectors, self._driver, self._records, self._conductor = connectors, driver, records, conductor

    def sockets(self, instance: Instance) -> dict[str, Path]:
        """For its definition. Raises NotSupported where the driver would leave its volumes out."""
        if instance.volumes:
            self._driver.volumes()
        return {volume.attachment_id: self.connectors.socket(volume.attachment_id) for volume in instance.volumes}

    def missing(self, record: Record) -> list[AttachedVolume]:
        """Those of its volumes for which no connector runs."""
        connected = self.connectors.connected() if record.instance.volumes else ()
        return [volume for volume in record.instance.volumes if volume.attachment_id not in connected]

    def connect(self, record: Record, volumes: Iterable[AttachedVolume]) -> None:
        """By the controller's word, which takes each from any other host. The record names a connector before it runs,
        so a delete finds it. Raises VolumeError, InstanceNotFound, and the mesh's errors."""
        for volume in volumes:
            connection = self._conductor().volume_connection(record.uuid, volume.attachment_id)
            if volume.attachment_id not in record.attachments:
                record.attachments = [*record.attachments, volume.attachment_id]
                self._records.keep(record)
            if self.connectors.connect(volume.attachment_id, connection) is None and not self._driver.simulated:
                raise VolumeError(f"volume {volume.volume_id} is of the fake back end: a real guest can't have it")

    def disconnect(self, record: Record, keep: Iterable[AttachedVolume] = ()) -> None:
        """For disks that its guest does not use. The record is the caller's to keep."""
        kept = {volume.attachment_id for volume in keep}
        for attachment_id in {*record.attachments, *(one.attachment_id for one in record.instance.volumes)} - kept:
            self.connectors.disconnect(attachment_id)
        record.attachments = [one for one in record.attachments if one in kept]
