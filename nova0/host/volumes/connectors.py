"""The ways of this host's guests to their volumes: see docs/decisions/0048-volumes.md."""

from __future__ import annotations

from pathlib import Path

from nova0.host.volumes.driver import Machine
from nova0.objects.errors import VolumeError
from nova0.objects.volume import Connection, FakeTarget


class Connectors:
    """One for each attachment. All raise VolumeError, which names this host."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._pretended: set[str] = set()

    def connect(self, attachment_id: str, connection: Connection) -> Path | None:
        """The UNIX socket at which the guest's QEMU finds the volume: NBD, raw, the export without a name. It is the
        same for an attachment each time. None for a pretended volume. May be repeated; another connection replaces the
        one before."""
        if not isinstance(connection.target, FakeTarget):
            raise VolumeError(f"{self._machine.host}: NBD is not built yet")
        self._pretended.add(attachment_id)
        return None

    def disconnect(self, attachment_id: str) -> None:
        """One that is not there is no error."""
        self._pretended.discard(attachment_id)

    def connected(self) -> list[str]:
        """The ids of the attachments."""
        return sorted(self._pretended)
