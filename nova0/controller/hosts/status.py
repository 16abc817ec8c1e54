"""The liveness of compute hosts, as the services see it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, kw_only=True)
class HostStatus:
    """What the mesh says of one compute host now."""

    host: str
    alive: bool
    status: str  # mesh.bus.Status value
    age_s: float | None  # since its last sign of life
    detail: str = ""
    is_own: bool = False  # the controller runs on that machine

    @property
    def incompatibility(self) -> str:
        """Return why the host's version cannot work with this controller and which side to upgrade, or ""."""
        return self.detail if self.status == "incompatible" else ""


class Hosts(Protocol):
    """Liveness of compute hosts, in seconds, not by a database heartbeat."""

    def status_of(self, host: str) -> HostStatus: ...

    def is_alive(self, host: str) -> bool:
        """`status_of(host).alive` as of a moment ago, at a cost that does not grow with the hosts: for lists."""

    def all(self) -> list[HostStatus]: ...

    def evicted(self) -> dict[str, tuple[str, float]]:
        """host -> why, and when (seconds since 1970): no controller asks it anything any more, and what runs there
        is not known, until a machine of that name joins again. From any thread."""
