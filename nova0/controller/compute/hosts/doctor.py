"""What `nova0 doctor` finds on a host. Not in a transaction: it waits for the host."""

from __future__ import annotations

import math
import time

from nova0.controller.compute.console import HostDoesNotAnswer
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.errors import NotFound
from nova0.controller.services import Services
from nova0.mesh.errors import MeshError
from nova0.objects.diagnostics import Check

CACHE_S = 300.0
_REMEDY = "on that machine, run `nova0 doctor` to diagnose the problem or `nova0 up` to start nova0"
_EPHEMERAL = Check(
    name="machine", state="skipped", text="an ephemeral cloud simulates its host, so no host checks are needed"
)


def checks(services: Services, host: str, *, cached: bool = False) -> list[Check]:
    """Run the checks, or with `cached` reuse a recent result. Raise NotFound or HostDoesNotAnswer."""
    if services.store.read(lambda: HostRow.one("host", host)) is None:
        raise NotFound(f"Host {host:.64} could not be found. Run `nova0 agents` to list the hosts.")
    if not services.hosts.is_alive(host):
        raise HostDoesNotAnswer(f"{host} is down: {_REMEDY}.")
    checked_at, found = services.doctor_results.get(host, (-math.inf, []))
    if cached and time.monotonic() - checked_at < CACHE_S:
        return found
    try:
        found = [_EPHEMERAL] if services.testing else services.guests.doctor(host)
    except MeshError as error:
        raise HostDoesNotAnswer(f"{host} is unreachable ({error.message}): {_REMEDY}.") from None
    services.doctor_results[host] = (time.monotonic(), found)
    return found
