"""Prepare the findings of `nova0 doctor` for display."""

from __future__ import annotations

from nova0.cli.cloud import hints
from nova0.drivers.findings import Finding

# The subjects are stable identifiers in --json output.
_LABELS = {
    "bounds": "guest limits",
    "clock and store": "clock jumps",
    "copies": "clones",
    "mesh door": "join port",
    "processors": "CPUs",
    "screens": "VNC",
    "store": "database",
    "store's disk": "database disk",
    "store's journal": "database WAL",
    "wrong server": "RPC topics",
}


def without_symptoms(findings: list[Finding]) -> list[Finding]:
    """Omit the warning about guests outside control groups if the machine lacks them: a restart would not help."""
    has_cause = any(one.subject == "control groups" for one in findings)
    return [one for one in findings if not (has_cause and one.subject == "bounds")]


def row(finding: Finding) -> list[str]:
    """Return the table row for a finding."""
    remedy = hints.qualify(finding.remedy, "nova0-admin", "nova0-admin")
    return [_LABELS.get(finding.subject, finding.subject), finding.level, finding.found, remedy]
