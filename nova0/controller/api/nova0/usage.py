"""GiB-hours of volumes, their snapshots and backups. Those of servers are in the Compute API."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.volume import usage


@route(
    "GET",
    "/volume-usage",
    needs="reader",
    query={"start": v.TEXT, "end": v.TEXT, "all_projects": v.BOOLEAN},
    returns={"volume_usages": [{"project_id": object}]},
)
def index(request: Request) -> dict[str, Any]:
    """From the beginning until now, unless said."""
    of_all = v.truth(request.query.get("all_projects"))
    if of_all and not request.context.is_admin:
        raise Forbidden("all_projects: only an administrator can view the usage of other projects.")
    start, stop, whose = (
        _time(request, "start", 0.0),
        _time(request, "end", now()),
        None if of_all else request.project_id,
    )
    if start > stop:
        raise BadRequest("start must not be later than end.")
    found = request.store.read(lambda: usage.gib_hours(start, stop, whose))
    return {
        "volume_usages": [
            {"project_id": project} | {f"{kind}_gib_hours": hours[kind] for kind in usage.KINDS.values()}
            for project, hours in sorted(found.items())
        ]
    }


def _time(request: Request, name: str, default: float) -> float:
    text = request.query.get(name)
    try:
        return times.parse(text) if text else default
    except ValueError:
        raise BadRequest(f"{name} must be a time such as 2026-12-01T00:00:00.") from None
