"""Lists the activity log. See docs/how-to/activity.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.activity.table import RUNNING, USER, ActivityRow
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.formats import validation as v
from nova0.controller.hosts import privacy

DEFAULT_LIMIT, MAX_LIMIT = 200, 1000
_NUMBER = {"type": "string", "pattern": "[1-9][0-9]{0,17}", "maxLength": 18}
_QUERY = {"limit": _NUMBER, "marker": _NUMBER, "running": v.BOOLEAN, "subject_id": v.TEXT, "request_id": v.TEXT}
_TEXTS = ("actor_kind", "project_id", "action", "subject_kind", "subject_id", "subject", "result", "request_id")
_RECORD = {
    "id": int,
    "started_at": str,
    "finished_at": (str, None),
    "operation_id": (str, None),
    **dict.fromkeys((*_TEXTS, "actor", "user_id", "project", "cause", "detail", "request"), str),
}


@route("GET", "/activity", query=_QUERY, query_strict="2.1", returns={"activity": [_RECORD]})
def index(request: Request) -> dict[str, Any]:
    """List the project's records, newest first. An administrator gets those of all projects and of the cloud."""
    query, is_admin = request.query, request.context.is_admin
    conditions: dict[str, Any] = {f"{name} = ?": query.get(name) for name in ("subject_id", "request_id")}
    conditions |= {"id < ?": int(marker) if (marker := query.get("marker")) else None}
    conditions |= {"result = ?": RUNNING if v.truth(query.get("running")) else None}
    if not is_admin:
        conditions |= {"project_id = ?": request.project_id, "is_private = ?": False}
    conditions = {text: value for text, value in conditions.items() if value is not None}
    limit = min(int(query.get("limit") or DEFAULT_LIMIT), MAX_LIMIT)

    def read() -> list[dict[str, Any]]:
        where = " AND ".join(conditions) or "TRUE"
        rows = ActivityRow.where(f"{where} ORDER BY id DESC LIMIT ?", *conditions.values(), limit)
        ids = {row.project_id for row in rows}
        projects = {row.id: row.name for row in ProjectRow.where(f"id IN {placeholders(len(ids))}", *ids)}
        hosts = None if is_admin else privacy.machine_names()
        return [_view(row, hosts) | {"project": projects.get(row.project_id, "")} for row in rows]

    return {"activity": request.store.read(read)}


def _view(row: ActivityRow, hidden_hosts: set[str] | None) -> dict[str, Any]:
    view = {name: getattr(row, name) for name in _RECORD if name != "project"}
    view |= {"started_at": seconds_z(row.started_at), "finished_at": seconds_z(row.finished_at)}
    if hidden_hosts is None:
        return view
    if row.actor_kind != USER:
        view |= {"actor": "", "user_id": "", "request": ""}
    # The error of a volume's operation has a host's own words, which the Block Storage API hides too.
    is_of_volume = row.operation_id and row.subject_kind == "volume"
    has_detail = row.action.startswith("server.") or (row.actor_kind == USER and not is_of_volume)
    detail = privacy.redact(row.detail, hidden_hosts) if has_detail else ""
    return view | {"cause": privacy.redact(row.cause, hidden_hosts), "detail": detail}
