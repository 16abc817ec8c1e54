"""The contract of a driver whose guests take volumes. Each is a raw disk behind a connector's UNIX NBD socket, and is
known by the id of its attachment."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

from nova0.objects.volume import AttachedVolume


class GuestVolumes(ABC):
    """`Driver.define` gives a guest all of `Instance.volumes`; these change one that is defined, and it also while it
    runs. All raise DriverError, InstanceNotFound."""

    @abstractmethod
    def attached(self, uuid: str) -> set[str]:
        """The attachments that the guest has, or its definition."""

    @abstractmethod
    def attach(self, uuid: str, volume: AttachedVolume, socket: Path) -> None:
        """Where it is missing. For a guest that runs something listens on `socket`."""

    @abstractmethod
    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        """Returns only when the guest has let go of it. What `check` raises ends the wait for that."""
