"""Keeps the list of the exposed ports that concern this host."""

from __future__ import annotations

from pathlib import Path

from nova0.host.features.desired_state import DesiredState
from nova0.mesh.bus import Bus
from nova0.mesh.errors import StoreMismatch
from nova0.objects.errors import NetworkError
from nova0.objects.network.exposed import ExposedPort
from nova0.rpcapi.exposure import ExposureControllerAPI

Ports = dict[str, ExposedPort]  # The keys are the IDs.


class Known:
    def __init__(self, bus: Bus, file: Path) -> None:
        self._bus, self._state = bus, DesiredState(bus, file, Ports)
        self._untrusted: Ports | None = None  # This is the last answer, if it came from a restored database.

    @property
    def ports(self) -> Ports:
        return self._state.value

    def update(self) -> None:
        """Follow the controller. Of a restored database, follow only the changes that users make after the restore."""
        fetched = self._fetch()
        before, self._untrusted = fetched if self._untrusted is None else self._untrusted, None
        try:
            self._state.accept(fetched)
        except StoreMismatch:
            self._untrusted = fetched
            kept = {id: one for id, one in self.ports.items() if id in fetched or id not in before}
            self._state.set(kept | {id: one for id, one in fetched.items() if before.get(id) != one})
            raise

    def _fetch(self) -> Ports:
        found: Ports = {}
        after: str | None = None
        while True:
            page = self._bus.stub(ExposureControllerAPI).exposed_after(after)
            found |= {one.id: one for one in page.ports}
            if page.after is None:
                return found
            if page.after <= (after or ""):
                raise NetworkError(
                    "the controller's list of exposed ports never reaches its last page: see the controller's log"
                )
            after = page.after
