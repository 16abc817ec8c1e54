"""The contract of a driver's live migration: the hypervisor's part on source and target. Who may run the guest when is
not its business (nova0/host/operations/outgoing.py and incoming.py), but for one rule: a guest comes paused, unless
it `may_run`."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from nova0.objects.host import MigrationMode, MigrationProgress
from nova0.objects.instance import Instance
from nova0.objects.states import SourceState
from nova0.relay import End

Monitor = Callable[[MigrationProgress], None]


@dataclass(frozen=True, kw_only=True)
class Sending:
    """On the source. `monitor` is called several times a second for as long as the guest can stay, and what it raises
    aborts. `off_here` is called once, as soon as the guest can never run here again."""

    instance: Instance
    disk: Path
    mode: MigrationMode
    streams: dict[str, End]
    monitor: Monitor
    off_here: Callable[[], None]


@dataclass(frozen=True, kw_only=True)
class Receiving:
    """On the target. `may_run`: whether the source has said that the guest is off there, and that is on disk."""

    instance: Instance
    disk: Path
    mode: MigrationMode
    may_run: Callable[[], bool]


class LiveMigration(ABC):
    """`streams`: the names of those that it needs between the two hosts. All methods raise DriverError."""

    streams: ClassVar[tuple[str, ...]]

    def streams_for(self, instance: Instance) -> tuple[str, ...]:
        """`streams`, and those that only this guest needs."""
        return self.streams

    @abstractmethod
    def send(self, sending: Sending) -> None:
        """Send the guest, and end it here once the target has said that it has all."""

    @abstractmethod
    def start_post_copy(self, uuid: str) -> bool:
        """During `send`, where its mode permits it. False where that is too early: ask again."""

    @abstractmethod
    def outcome(self, uuid: str) -> SourceState:
        """After `send`, also one of an earlier process: end what is left of it, and say what became of the guest."""

    @abstractmethod
    def make_disk(self, instance: Instance, disk: Path) -> None:
        """On the target of a block migration, before the guest is defined: its empty root disk."""

    @abstractmethod
    def receive(self, receiving: Receiving, name: str, stream: End) -> None:
        """Serve one stream until it ends. The source is trusted with this guest's memory and disk, and nothing else."""

    @abstractmethod
    def is_whole(self, uuid: str) -> bool:
        """Whether all of the guest has come, and it is paused."""

    @abstractmethod
    def lacks_memory(self, uuid: str) -> bool:
        """Whether it has come, or is coming, and some of its memory is not here."""

    @abstractmethod
    def resume(self, uuid: str, run: bool) -> None:
        """A guest that has come is one like any other; with `run` it is unpaused. One that is off is left so."""
