"""Checks that this machine's containers will be stopped in order when it shuts down."""

from __future__ import annotations

from nova0.cli.machine import shutdown
from nova0.drivers.findings import WARNING, Finding, Look


def check(look: Look) -> list[Finding]:
    if not (shutdown.is_supported() and shutdown.drivers_in_use(look.state_path)):
        return []
    if shutdown.is_registered(look.state_path):
        return []
    found = "a shutdown of this machine would kill its containers before their volumes are unmounted"
    return [Finding("shutdown", WARNING, found, "run `nova0 down` and `nova0 up --daemon`; guests keep running")]
