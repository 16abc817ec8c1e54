"""The contract of a driver's live migration: the hypervisor's part on source and target. Who may run the guest when is
not its business (nova0/host/operations/outgoing.py and incoming.py), but for one rule: a guest comes paused."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

from nova0.objects.host import MigrationProgress
from nova0.objects.instance import Instance
from nova0.objects.states import SourceState
from nova0.relay import End

Monitor = Callable[[MigrationProgress], None]


class LiveMigration(ABC):
    """`streams`: the names of those that it needs between the two hosts. All methods raise DriverError."""

    streams: ClassVar[tuple[str, ...]]

    @abstractmethod
    def send(self, instance: Instance, streams: dict[str, End], monitor: Monitor, off_here: Callable[[], None]) -> None:
        """Send memory and root disk, and end the guest here once the target has said that it has all. `monitor` is
        called several times a second until then, and what it raises aborts. `off_here` is called once, as soon as the
        guest can never run here again."""

    @abstractmethod
    def outcome(self, uuid: str) -> SourceState:
        """After `send`, also one of an earlier process: end what is left of it, and say what became of the guest."""

    @abstractmethod
    def make_disk(self, instance: Instance, disk: Path) -> None:
        """On the target, before the guest is defined: its empty root disk."""

    @abstractmethod
    def receive(self, instance: Instance, disk: Path, name: str, stream: End) -> None:
        """Serve one stream until it ends. The source is trusted with this guest's memory and disk, and nothing else."""

    @abstractmethod
    def is_whole(self, uuid: str) -> bool:
        """Whether all of the guest has come, and it is paused."""

    @abstractmethod
    def resume(self, uuid: str, run: bool) -> None:
        """A guest that has come is one like any other; with `run` it is unpaused. One that is off is left so."""
