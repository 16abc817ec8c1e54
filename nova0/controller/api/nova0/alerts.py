"""Manages the destinations of alerts. No response contains a destination's URL. See docs/how-to/alerts.md."""

from __future__ import annotations

from typing import Any

from nova0.alerting.outbox import Delivery
from nova0.controller.alerts import service
from nova0.controller.alerts.tables import DestinationRow
from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v

MAX_URL_LENGTH = 2048
_NEW = {
    "url": v.secret({"type": "string", "maxLength": MAX_URL_LENGTH}),
    "name": {"type": "string", "maxLength": 64, "pattern": "[A-Za-z0-9][A-Za-z0-9._-]*"},
    "heartbeat_s": {"type": "integer", "minimum": 10, "maximum": 86_400},
    "reminders": {"type": "boolean"},
}
_CHANGES = {"mute_s": {"type": "integer", "minimum": 0, "maximum": 366 * 86_400}, "reminders": {"type": "boolean"}}
_ONE = {"alert_destination": {"id": str, "name": str, "status": str}}


@route("GET", "/alert-destinations", needs="admin", returns={"alert_destinations": [_ONE["alert_destination"]]})
def index(request: Request) -> dict[str, Any]:
    """List the destinations with the state of their deliveries."""
    rows, deliveries = request.store.read(lambda: (service.listed(), service.deliveries()))
    return {"alert_destinations": [_view(row, deliveries) for row in rows]}


@route(
    "POST",
    "/alert-destinations",
    needs="admin",
    success=201,
    body=v.wrapped("alert_destination", _NEW, ["url"]),
    returns=_ONE,
)
def add(request: Request) -> dict[str, Any]:
    """Add a webhook or an Apprise URL. With `heartbeat_s`, the URL is requested at that interval instead."""
    return {"alert_destination": _view(service.add(request, **request.body["alert_destination"]), {})}


@route("GET", "/alert-destinations/<name>", needs="admin", returns=_ONE)
def show(request: Request, name: str) -> dict[str, Any]:
    return {"alert_destination": request.store.read(lambda: _view(service.find(name), service.deliveries()))}


@route(
    "PATCH",
    "/alert-destinations/<name>",
    needs="admin",
    body=v.wrapped("alert_destination", _CHANGES),
    returns=_ONE,
)
def change(request: Request, name: str) -> dict[str, Any]:
    """Hold back the destination's messages for `mute_s` seconds, where 0 ends the muting, or set `reminders`."""
    if not (changes := request.body["alert_destination"]):
        raise BadRequest("alert_destination: specify mute_s or reminders.")
    return show(request, service.change(request, name, **changes).id)


@route("DELETE", "/alert-destinations/<name>", needs="admin", success=204)
def remove(request: Request, name: str) -> None:
    service.remove(request, name)


@route("POST", "/alert-destinations/<name>/test", needs="admin", raw=True, returns={"delivered": bool, "error": object})
def test(request: Request, name: str) -> dict[str, Any]:
    """Send a test message or a heartbeat, and wait for the outcome."""
    error = service.test(request, name)
    return {"delivered": not error, "error": error or None}


def _view(row: DestinationRow, deliveries: dict[str, Delivery]) -> dict[str, Any]:
    delivery, is_muted = deliveries.get(row.id, Delivery()), now() < row.muted_until
    return {
        "id": row.id,
        "name": row.name,
        "url": f"{row.scheme}://***",
        "heartbeat_s": row.heartbeat_s or None,
        "reminders": row.reminds,
        "status": "muted" if is_muted else "failing" if delivery.problem else "active",
        "muted_until": seconds_z(row.muted_until) if is_muted else None,
        "queued": delivery.waiting,
        "sent_at": seconds_z(delivery.sent_at),
        "failing_since": seconds_z(delivery.failing_since),
        "error": delivery.problem or None,
        "created_at": seconds_z(row.created_at),
    }
