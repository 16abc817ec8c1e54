"""What was asked of a server, and the steps of each: os-instance-actions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from peewee import fn

from nova0.controller.api import paging
from nova0.controller.api.compute.views import times
from nova0.controller.api.compute.views.server import host_id
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import ActionEventRow, ActionRow, InstanceRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.hosts import privacy
from nova0.controller.servers import instances, server_actions

PATH = "/servers/<server_id>/os-instance-actions"
_QUERY = {"2.1": {}, "2.58": {**paging.QUERY, "changes-since": v.TEXT},
          "2.66": {**paging.QUERY, "changes-since": v.TEXT, "changes-before": v.TEXT}}  # fmt: skip


@route("GET", PATH, needs="reader", query=_QUERY, query_strict="2.58")
def listed(request: Request, server_id: str) -> dict[str, Any]:
    """Newest first; of deleted servers too from 2.21. Without pages (below 2.58) as many as one page has."""
    paged = request.at_least("2.58")
    limit = paging.limit_of(request.query) if paged else paging.MAX_LIMIT

    def closure() -> list[ActionRow]:
        _get_server(request, server_id)
        query = ActionRow.select().where(ActionRow.instance_uuid == server_id)
        changed = fn.COALESCE(ActionRow.updated_at, ActionRow.start_time)
        since, before = request.query.get("changes-since"), request.query.get("changes-before")
        if since:
            query = query.where(changed >= _time("changes-since", since))
        if before:
            query = query.where(changed < _time("changes-before", before, times.until))
        marker = request.query.get("marker") if paged else None
        if marker:
            query = query.where(ActionRow.id < _marked(server_id, marker).id)
        return _redacted(request, list(query.order_by(ActionRow.id.desc()).limit(limit + 1)))

    page, more = paging.cut(request.store.read(closure), limit)
    answer: dict[str, Any] = {"instanceActions": [_action(request, row) for row in page]}
    if paged and more and page:
        href = paging.next_url(request, page[-1].request_id, limit)
        answer["links"] = [{"rel": "next", "href": href}]
    return answer


@route("GET", PATH + "/<request_id>", needs="reader", returns={"instanceAction": object})
def show(request: Request, server_id: str, request_id: str) -> dict[str, Any]:
    def closure() -> tuple[ActionRow, list[ActionEventRow], InstanceRow]:
        row = _named(server_id, request_id)
        server = _get_server(request, server_id, has_action=row is not None)
        if row is None:
            raise NotFound(f"Action {request_id} not found")
        events = ActionEventRow.select().where(ActionEventRow.action_id == row.id).order_by(ActionEventRow.id.desc())
        for event in (shown := list(events)):
            event.details = event.details and privacy.for_caller(request.context, event.details)
        return _redacted(request, [row])[0], shown, server

    row, events, server = request.store.read(closure)
    view = _action(request, row)
    # Shown to the server's owner at every version: openstackclient can't do without, and traces are not in it.
    view["events"] = [_event(request, event, server) for event in events]
    return {"instanceAction": view}


def _get_server(request: Request, server_id: str, *, has_action: bool = False) -> InstanceRow:
    """Return a server. Its cell answers instead, unless this cloud has the action or is working on the server."""
    server = instances.get(server_id, request.context, deleted=request.at_least("2.21"), in_cell=True)
    if server.cell_report and not (has_action or server_actions.unfinished(server_id)):
        raise instances.ServerInCell(server)
    return server


def _redacted(request: Request, rows: list[ActionRow]) -> list[ActionRow]:
    """Remove host names from the actions' messages, unless the caller is an administrator."""
    if not request.context.is_admin and any(row.message for row in rows):
        names = privacy.machine_names()
        for row in rows:
            row.message = row.message and privacy.redact(row.message, names)
    return rows


def _named(server_id: str, request_id: str) -> ActionRow | None:
    return ActionRow.get_or_none(ActionRow.instance_uuid == server_id, ActionRow.request_id == request_id)


def _marked(server_id: str, marker: str) -> ActionRow:
    row = _named(server_id, marker)
    if row is None:
        raise BadRequest(f"marker [{marker}] not found")
    return row


def _action(request: Request, row: ActionRow) -> dict[str, Any]:
    view = {
        "action": row.action,
        "instance_uuid": row.instance_uuid,
        "request_id": row.request_id,
        "user_id": row.user_id or "",
        "project_id": row.project_id or "",
        "start_time": times.micro(row.start_time),
        "message": row.message,
    }
    if request.at_least("2.58"):
        view["updated_at"] = times.micro(row.updated_at or row.start_time)
    return view


def _event(request: Request, row: ActionEventRow, server: InstanceRow) -> dict[str, Any]:
    admin = request.context.is_admin
    view: dict[str, Any] = {
        "event": row.event,
        "start_time": times.micro(row.start_time),
        "finish_time": times.micro(row.finish_time),
        "result": row.result,
    }
    if admin:
        view["traceback"] = row.traceback
    if request.at_least("2.62"):
        host = row.host or server.host  # written when the server leaves it
        view["hostId"] = host_id(server.project_id, host)
        if admin and host:
            view["host"] = host
    if request.at_least("2.84"):
        view["details"] = row.details
    return view


def _time(name: str, text: str, read: Callable[[str], float] = times.parse) -> float:
    try:
        return read(text)
    except ValueError:
        raise BadRequest(
            f"Invalid input for field/attribute {name}. Value: {text}. It must be an ISO 8601 time."
        ) from None
