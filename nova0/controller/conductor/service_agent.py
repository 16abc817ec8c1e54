"""Defines the part of a service that answers hosts and notifies them. It runs on the leader."""

from __future__ import annotations

import time

from nova0.controller.conductor.base import OperationContext
from nova0.controller.db.store import Topic, notify
from nova0.controller.hooks import load_if_used
from nova0.mesh.surface import Surface
from nova0.objects.host import HostState


def notify_hosts(service: str, detail: str) -> None:
    """Pass `detail` to `announce` of a service's agent after this transaction, also from an API worker."""
    notify(Topic.SERVICES, f"{service}:{detail}")


class ServiceAgent(Surface):
    """The conductor offers the RPC methods and the timers of each subclass that a declaration names.

    Every controller imports the subclass, so a method must import the rest of its service only after `is_used`.
    """

    def __init__(self, service: str, context: OperationContext) -> None:
        self.service, self.context = service, context
        self.store, self.bus, self.liveness = context.store, context.bus, context.liveness
        self._started_at: float | None = None

    def start(self) -> None:
        """Begin the background work, when this controller becomes the leader."""
        self._started_at = time.monotonic()

    def stop(self) -> None:
        self._started_at = None

    def announce(self, detail: str) -> None:
        """Cast a change that `notify_hosts` has reported. Equal changes may be merged."""

    def host_reported(self, state: HostState) -> None:
        """React to a host's report, which has been stored."""

    def host_went_down(self) -> None:
        """React to the loss of a host. The call has a greenlet of its own."""

    def is_used(self) -> bool:
        return load_if_used(self.store, self.service)

    def calling_host(self) -> str:
        """Return the certified name of the caller, to which every answer must be limited."""
        return self.bus.caller().host

    def uptime_s(self) -> float | None:
        return None if self._started_at is None else time.monotonic() - self._started_at
