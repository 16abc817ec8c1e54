"""Report the health issues of the cloud, each with its remedy."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db import read_budget
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.health import issues
from nova0.controller.hosts import privacy


@route("GET", "/health-issues", needs="reader", returns={"health_issues": object})
def health_issues(request: Request) -> dict[str, Any]:
    """List the health issues of the caller's servers. An administrator sees those of all servers and hosts."""
    return {"health_issues": index(request)["troubles"]}


@route("GET", "/troubles", needs="reader", returns={"troubles": list})
def index(request: Request) -> dict[str, Any]:
    """List the same issues as /health-issues, under their former name."""
    context = request.context
    with read_budget.limited(not context.is_admin):  # The checks of the whole cloud are internal work.
        by_check = issues.find(request.services, lambda check: context.is_admin or check.concerns_servers)
    found: list[dict[str, Any]] = [
        {"host": one.host, "what": one.what, "remedy": one.remedy, "server": one.server, "since": seconds_z(one.since)}
        for each in by_check.values()
        for one in each
    ]

    def of_member() -> list[dict[str, Any]]:
        named = InstanceRow.uuid.in_([one["server"] for one in found if one["server"]])
        rows = InstanceRow.select(InstanceRow.uuid, InstanceRow.project_id).where(named)
        own, names = {row.uuid for row in rows if context.can_see(row.project_id)}, privacy.machine_names()
        return [
            one | {key: privacy.redact(one[key], names) for key in ("host", "what", "remedy")}
            for one in found
            if one["server"] in own
        ]

    return {"troubles": found if context.is_admin or not found else request.store.read(of_member)}
