"""Checks the other controllers and the age of the standby's copy."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from nova0.cli.output import age, counted
from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.mesh import local_client
from nova0.mesh.errors import MeshError
from nova0.objects.redundancy import Redundancy, StandbyStatus, StoreCopy


def check(look: Look) -> list[Finding]:
    return _findings(status(look))


def status(look: Look) -> Redundancy:
    """Return what this machine's processes report, which is nothing if they do not run."""
    for name in ("controller", "host"):
        with suppress(MeshError), local_client.connect(str(look.state_path / f"run/mesh-{name}.sock")) as node:
            return of(node)
    return Redundancy()


def of(node: local_client.LocalClient) -> Redundancy:
    """Return what a controller knows, or the state of the copy on a standby. Raises MeshError."""
    own = node.members()[0]
    if "controller" in own["roles"]:
        return msgspec.convert(node.ask("redundancy.status"), Redundancy)
    copy = msgspec.convert(node.ask("replica.status"), StoreCopy)
    standby = StandbyStatus(host=own["host"], age_s=copy.age_s, missing_files=copy.missing_files, error="")
    return Redundancy(standby=standby if copy.controller else None)


def describe(standby: StandbyStatus) -> str:
    parts = ["its copy is not complete yet" if standby.age_s is None else f"its copy is {age(standby.age_s)} old"]
    parts += [f"it lacks {counted(standby.missing_files, 'data file')}"] if standby.missing_files else []
    return f"{standby.host} is the standby: {'; '.join(filter(None, [*parts, standby.error]))}"


def _findings(status: Redundancy) -> list[Finding]:
    name = "standby" if status.standby else "failover"
    found = [Finding(name, WARNING, f"{one.host}: {one.what}", one.remedy) for one in status.problems()]
    if status.error:
        found.append(Finding(name, WARNING, status.error, "see docs/how-to/failover.md"))
    if found or not (status.standby or status.controllers):
        return found
    roles = ", ".join(f"{one.host} ({one.role})" for one in status.controllers)
    return [Finding(name, OK, describe(status.standby) if status.standby else roles)]
