"""The contract of a driver whose guests take volumes. Each is a raw disk, and is known by the id of its attachment."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from nova0.objects.volume import AttachedVolume, Mirror


@dataclass(frozen=True, kw_only=True)
class RbdSource:
    """An image in Ceph, which the hypervisor's own client opens."""

    monitors: tuple[tuple[str, int], ...]  # address and port
    pool: str
    image: str
    user: str  # of cephx, without "client."
    key: bytes = field(repr=False)


VolumeSource = Path | RbdSource  # a path is a connector's UNIX socket, named as its attachment: NBD, no export's name


class Mirrors(ABC):
    """A running guest copies a disk to another volume. That goes on without us. All raise as GuestVolumes' do."""

    @abstractmethod
    def begin(self, uuid: str, mirror: Mirror, source: VolumeSource) -> None:
        """`source`: of the volume that is written over."""

    @abstractmethod
    def progress(self, uuid: str, mirror: Mirror) -> int | None:
        """Percent; 100 only once it is whole. None: there is none, or it has failed."""

    @abstractmethod
    def pivot(self, uuid: str, mirror: Mirror) -> None:
        """The disk is of the attachment `mirror.to` from now on, and both volumes have the same bytes."""

    @abstractmethod
    def abort(self, uuid: str, mirror: Mirror) -> None:
        """It is over when this returns. One that is not there is no error."""

    @abstractmethod
    def in_use(self, uuid: str) -> set[str]:
        """The attachments that its disks are of; none where it does not run."""


class GuestMonitor(ABC):
    """Controls the QEMU process of one guest. The methods raise DriverError or InstanceNotFound."""

    @abstractmethod
    def pid(self) -> int | None:
        """Return the process ID, or None if the guest is off. This works while the hypervisor's daemon is down."""

    @abstractmethod
    def device_id(self, attachment_id: str) -> str | None:
        """Return the ID of an attachment's device, or None if the running guest has no such disk."""

    @abstractmethod
    def execute(self, command: str, arguments: dict[str, Any], descriptor: int | None = None) -> Any:
        """Run a QMP command. If QEMU itself refuses the command, the error's data has the key `refused`."""

    @abstractmethod
    def paused(self, marker: Path) -> AbstractContextManager[None]:
        """Pause the guest during the block, while the driver still reports it as running.

        The file `marker` exists until the guest has been resumed, so that the next call resumes it after a crash."""


class GuestVolumes(ABC):
    """`Driver.define` gives a guest all of `Instance.volumes`, each at its connector's socket: another source is known
    only with the connection. These change one that is defined. All raise DriverError, InstanceNotFound."""

    opens_rbd = True  # Otherwise Ceph volumes get a connector too.

    def monitor(self, uuid: str) -> GuestMonitor | None:
        """Return the guest's monitor, or None if this driver's guests cannot open local volumes directly."""
        return None

    def abandon(self, uuid: str) -> None:
        """Fail the I/O of a guest that has lost its volumes for good, if its removal would otherwise wait for them."""
        return

    @abstractmethod
    def mirrors(self) -> Mirrors: ...

    @abstractmethod
    def attached(self, uuid: str) -> set[str]:
        """The attachments that the guest has, or its definition."""

    @abstractmethod
    def attach(self, uuid: str, volume: AttachedVolume, source: VolumeSource) -> None:
        """Where it is missing, also while it runs: then something answers at `source`."""

    @abstractmethod
    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        """Returns only when the guest has let go of it. What `check` raises ends the wait for that."""

    @abstractmethod
    def set_source(self, uuid: str, attachment_id: str, source: VolumeSource) -> None:
        """For its next start, resume or arrival, where it has that disk. A key is held in memory alone."""

    @abstractmethod
    def with_keys(self, uuid: str) -> set[str]:
        """The attachments that it would open directly, and whose keys the hypervisor still has."""

    @abstractmethod
    def drop_key(self, attachment_id: str) -> None:
        """One that is not there is no error."""

    @abstractmethod
    def grow(self, uuid: str, attachment_id: str, size_bytes: int) -> None:
        """Tell a guest that runs with that disk of the size which the volume has now. Never of a smaller one."""

    @abstractmethod
    def freeze(self, uuid: str) -> bool:
        """Whether its agent has flushed its file systems, and holds them still. `thaw` follows in either case."""

    @abstractmethod
    def thaw(self, uuid: str) -> None:
        """One that is not frozen is no error."""
