"""Reports the servers, volumes and snapshots that `nova0 store accept` has not found on any host."""

from __future__ import annotations

from nova0.cli.failure import Failure
from nova0.cli.machine import state
from nova0.drivers.findings import WARNING, Finding, Look
from nova0.objects.fields import one_line

MAX_NAMED = 5


def check(look: Look) -> list[Finding]:
    from nova0.controller.db import access
    from nova0.controller.recovery import missing

    try:
        if state.is_hosts(look.state_path):
            return []
        with access.snapshot(look.state_path) as store, store.bound():
            titles = missing.titles()
    except (Failure, OSError):  # The check of the store reports this.
        return []
    more = f" and {len(titles) - MAX_NAMED} more" if len(titles) > MAX_NAMED else ""
    what = one_line(f"no host has the data of {', '.join(titles[:MAX_NAMED])}{more}")
    return [Finding("missing data", WARNING, what, missing.REMEDY)] if titles else []
