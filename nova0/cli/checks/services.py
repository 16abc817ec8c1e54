"""Reports the health issues that the services of a running controller find."""

from __future__ import annotations

from typing import Any

from nova0.cli.checks import redundancy
from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.mesh import local_client
from nova0.mesh.errors import MeshError
from nova0.objects.fields import one_line
from nova0.system.clock import utc_minute


def check(look: Look) -> list[Finding]:
    try:
        node = local_client.connect(str(look.state_path / "run/mesh-controller.sock"))
    except MeshError:  # No controller runs on this machine.
        return []
    with node:
        try:
            leaders = [one.host for one in redundancy.of(node).controllers if one.role == "leader"]
            if leaders and leaders != [node.members()[0]["host"]]:
                return [Finding("services", OK, f"not checked here: run this command on the leader, {leaders[0]}")]
            found = node.ask("health.issues")
        except MeshError as error:
            what = f"the controller did not report its health issues: {error.message}"
            return [Finding("services", WARNING, what, "see its log, or restart it if nova0 was upgraded")]
    return [
        Finding(name, WARNING, _describe(one), one_line(one["remedy"]))
        for name, issues in found.items()
        for one in issues
    ]


def _describe(issue: dict[str, Any]) -> str:
    has_time = issue.get("since") and "(since " not in issue["what"]
    return one_line(
        f"{issue['host']}: {issue['what']}" + (f" (since {utc_minute(issue['since'])})" if has_time else "")
    )
