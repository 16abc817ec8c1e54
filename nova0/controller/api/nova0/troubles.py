"""Report the health issues that hosts could not repair, each with its remedy."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.nova0 import redundancy
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.cells.tables import CellRow
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.hosts import host_records, privacy
from nova0.objects.host import INCOMPATIBLE_VERSION, Trouble


@route("GET", "/health-issues", needs="reader", returns={"health_issues": object})
def health_issues(request: Request) -> dict[str, Any]:
    """List the health issues of the caller's servers. An administrator sees those of all servers and hosts."""
    return {"health_issues": index(request)["troubles"]}


@route("GET", "/troubles", needs="reader", returns={"troubles": list})
def index(request: Request) -> dict[str, Any]:
    """List the same issues as /health-issues, under their former name."""

    def closure() -> list[dict[str, Any]]:
        found = [
            {"host": host} | msgspec.to_builtins(trouble)
            for host, reported in host_records.reported("troubles").items()
            for trouble in _troubles(reported)
        ]
        projects: Any = InstanceRow.select(InstanceRow.uuid, InstanceRow.host, InstanceRow.project_id).where(
            InstanceRow.uuid.in_([one["server"] for one in found if one["server"]]), InstanceRow.deleted_at.is_null()
        )
        there = {uuid: (host, project) for uuid, host, project in projects.tuples()}
        seen = [one for one in found if _seen(request, one, there)]
        if seen and not request.context.is_admin:
            names = privacy.machine_names()
            for one in seen:
                one.update({key: privacy.redact(one[key], names) for key in ("host", "what", "remedy")})
        return seen

    of_cloud = [*_incompatible_hosts(request), *_redundancy_problems(request), *_unreachable_cells(request)]
    return {"troubles": [*of_cloud, *request.store.read(closure)]}


def _unreachable_cells(request: Request) -> list[dict[str, Any]]:
    cells = request.store.read(CellRow.all) if request.context.is_admin else []
    remedy = "check the link and the site's controller; see `nova0 cell list`"
    return [
        {"host": f"cell {cell.name}", "what": f"the cell is unreachable ({cell.error})", "remedy": remedy, "server": ""}
        for cell in cells
        if not cell.is_up
    ]


def _incompatible_hosts(request: Request) -> list[dict[str, Any]]:
    """Return one entry for each host whose version is incompatible. Only an administrator sees them."""
    statuses = request.services.hosts.all() if request.context.is_admin else []
    return [
        {"host": status.host, "what": INCOMPATIBLE_VERSION, "remedy": status.incompatibility, "server": ""}
        for status in statuses
        if status.incompatibility
    ]


def _redundancy_problems(request: Request) -> list[dict[str, Any]]:
    problems = redundancy.status(request).problems() if request.context.is_admin else []
    return [msgspec.to_builtins(one) | {"server": ""} for one in problems]


def _troubles(reported: Any) -> list[Trouble]:
    try:
        return msgspec.convert(reported, list[Trouble])
    except msgspec.MsgspecError:  # of another version: `nova0 doctor` names that host
        return []


def _seen(request: Request, trouble: dict[str, Any], there: dict[str, tuple[str, str]]) -> bool:
    if not trouble["server"]:
        return request.context.is_admin
    host, project = there.get(trouble["server"], ("", ""))
    return host == trouble["host"] and request.context.can_see(project)
