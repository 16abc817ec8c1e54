"""Remembers which hosts were shut down cleanly, which the mesh forgets when the controller restarts."""

from __future__ import annotations

from contextlib import suppress

import gevent

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.hosts.liveness import HostLiveness
from nova0.mesh.bus import Status

FACT = "stopped_hosts"
BATCH_S = 0.1  # Many hosts change at once when the controller starts.


def recorded() -> set[str]:
    """Return their names in a transaction."""
    row = FactRow.one("name", FACT)
    return set(row.value) if row else set()


class Recorder:
    """Keeps the stored names current. It writes nothing unless a host has left or has come back."""

    def __init__(self, store: Store, liveness: HostLiveness) -> None:
        self._store, self._liveness = store, liveness
        self._timer: gevent.Greenlet | None = None

    def changed(self) -> None:
        """Compare the stored names with the mesh soon."""
        if self._timer is None:
            self._timer = gevent.spawn_later(BATCH_S, self._record)

    def stop(self) -> None:
        """Record a pending change now, because the host of this machine stops together with the controller."""
        if self._timer is not None:
            self._timer.kill()
            self._record()

    def _record(self) -> None:
        self._timer, statuses = None, self._liveness.all()
        left = {one.host for one in statuses if one.status == Status.LEFT}
        alive = {one.host for one in statuses if one.alive}

        def current() -> set[str]:
            return {host for host in (recorded() | left) - alive if HostRow.one("host", host)}

        with suppress(StoreUnavailable):  # The store has logged the cause.
            if self._store.read(lambda: current() != recorded()):
                self._store.write(lambda: FactRow.put(name=FACT, value=sorted(current())))
