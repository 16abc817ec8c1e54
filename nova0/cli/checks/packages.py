"""Programs that guests' networks and `nova0 ssh` need, each with its Debian package. Virt drivers name their own."""

from __future__ import annotations

from nova0.drivers.findings import WARNING, Finding, Look
from nova0.host.network import requirements


def check(look: Look) -> list[Finding]:
    if not look.networks:
        return []
    return [
        *look.programs(dict(requirements.PROGRAMS), "guests' networks"),
        *look.programs({"ssh": "openssh-client"}, "`nova0 ssh SERVER`", WARNING),
    ]
