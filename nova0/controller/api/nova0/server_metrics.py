"""Shows the resource usage of servers, volumes and hosts, and its history. See docs/reference/api-extensions.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute.usage_history.archive import RANGES
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import Forbidden, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.servers import instances
from nova0.controller.volume.service import volumes
from nova0.metrics import CONTENT_TYPE, render
from nova0.system.threads import offload

_RANGE = {"range": {"type": "string", "enum": list(RANGES)}}
_SERVER_QUERY = {"live": v.BOOLEAN, "range": {"type": "string", "enum": ["live", *RANGES]}}
_ALL_PROJECTS = {"all_projects": v.BOOLEAN}
_METRICS = {"metrics": object}


@route("GET", "/servers/<server_id>/metrics", needs="reader", query=_SERVER_QUERY, returns=_METRICS)
def show(request: Request, server_id: str) -> dict[str, Any]:
    """Show a server's samples of the last hour. With `range`, show that period and the used space too."""
    row = request.store.read(lambda: instances.get(server_id, request.context))
    if "range" in request.query:
        return _history(request, "servers", row.uuid, row.host or "")
    if v.truth(request.query.get("live")):
        return {"metrics": request.services.guests.live_metrics(row.host or "", row.uuid)}
    return {"metrics": request.services.guests.metrics(row.uuid)}


@route("GET", "/volumes/<volume_id>/metrics", needs="reader", query=_RANGE, returns=_METRICS)
def show_volume(request: Request, volume_id: str) -> dict[str, Any]:
    """Show the I/O and the used space of a volume."""
    return _history(request, "volumes", volumes.get(request, volume_id).id)


@route("GET", "/hosts/<host>/metrics", needs="admin", query=_RANGE, returns=_METRICS)
def show_host(request: Request, host: str) -> dict[str, Any]:
    """Show the usage of a whole host."""
    rows = request.store.read(lambda: HostRow.where("host = ?", host, names=("host",)))
    if not rows:
        raise NotFound.of("Host", host)
    return _history(request, "hosts", rows[0].host)


@route("GET", "/metrics/servers", needs="reader", query=_ALL_PROJECTS, returns={"servers": list})
def current_of_servers(request: Request) -> dict[str, Any]:
    """List the last sample of each running server."""
    return _current(request, "servers", "SELECT uuid, name, project_id FROM instance WHERE deleted_at IS NULL")


@route("GET", "/metrics/volumes", needs="reader", query=_ALL_PROJECTS, returns={"volumes": list})
def current_of_volumes(request: Request) -> dict[str, Any]:
    """List the last sample of each volume that a running server uses."""
    return _current(request, "volumes", "SELECT id, name, project_id FROM volume WHERE TRUE")


@route("GET", "/metrics/prometheus", needs="admin", gives="text/plain")
def prometheus(request: Request) -> Answer:
    """Return the series of all servers and volumes in Prometheus's text format."""
    families = request.services.usage.server_families() if request.services.usage else []
    return Answer(offload(render, families), headers={"Content-Type": CONTENT_TYPE})


def _history(request: Request, kind: str, id: str, host: str = "") -> dict[str, Any]:
    usage, span = request.services.usage, request.query.get("range") or "hour"
    return {"metrics": usage.history(kind, id, span, host) if usage else {"interval_s": 0, "samples": []}}


def _current(request: Request, kind: str, query: str) -> dict[str, Any]:
    of_all, usage = v.truth(request.query.get("all_projects")), request.services.usage
    if of_all and not request.context.is_admin:
        raise Forbidden("all_projects: only an administrator can view the usage of other projects.")
    condition, values = ("", ()) if of_all else (" AND project_id = ?", (request.project_id,))
    rows = request.store.read(lambda: list(DATABASE.rows(query + condition, values)))
    named = {id: {"id": id, "name": name, "project_id": project_id} for id, name, project_id in rows}
    found = usage.current(kind, list(named)) if usage else {}
    return {kind: [named[id] | sample for id, sample in found.items()]}
