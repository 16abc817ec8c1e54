"""The liveness of compute hosts, as the services see it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, kw_only=True)
class HostStatus:
    """The current liveness of one compute host, as reported by the mesh."""

    host: str
    alive: bool
    status: str  # This is a value of mesh.bus.Status.
    age_s: float | None  # This is the time since the host last responded.
    detail: str = ""
    is_own: bool = False  # Whether the controller runs on the same machine.

    @property
    def incompatibility(self) -> str:
        """Return why the host's version cannot work with this controller and which side to upgrade, or ""."""
        return self.detail if self.status == "incompatible" else ""


class Hosts(Protocol):
    """Reports the liveness of compute hosts from mesh heartbeats, which detect a failure within seconds."""

    def status_of(self, host: str) -> HostStatus: ...

    def is_alive(self, host: str) -> bool:
        """Return the recent liveness of a host in constant time, which suits long lists."""

    def all(self) -> list[HostStatus]: ...

    def evicted(self) -> dict[str, tuple[str, float]]:
        """Return the reason and the Unix time of each host's eviction. Any thread may call this method.

        Controllers do not contact such a host, so its guests are unknown until a machine of that name joins again.
        """
