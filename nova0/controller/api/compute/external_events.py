"""Events of other services about servers. nova0's networks are its own, so nothing ever waits for one."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import external_events as service
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation as v

_SINCE = {
    "network-changed": 1, "network-vif-plugged": 1, "network-vif-unplugged": 1, "network-vif-deleted": 1,
    "volume-extended": 51, "power-update": 76, "accelerator-request-bound": 82, "volume-reimaged": 93,
}  # fmt: skip


def _body(version: int) -> dict[str, Any]:
    fields = {
        "server_uuid": v.UUID,
        "name": {"enum": [name for name, since in _SINCE.items() if since <= version]},
        "status": {"enum": ["completed", "failed", "in-progress"]},
        "tag": v.TEXT,
    }
    events = {"type": "array", "minItems": 1, "maxItems": 100, "items": v.obj(fields, ["server_uuid", "name"])}
    return v.obj({"events": events}, ["events"])


@route(
    "POST",
    "/os-server-external-events",
    needs="service",
    also=(207,),
    body={f"2.{n}": _body(n) for n in _SINCE.values()},
    returns={"events": object},
)
def create(request: Request) -> Answer:
    """Each has its own code; 207 where one of them is not 200. A service speaks of the servers of all projects."""
    events = []
    for sent in request.body["events"]:
        event = {"status": "completed", **sent, "code": 200}
        try:
            completed = event["status"] == "completed"
            service.report(request, event["server_uuid"], event["name"], event.get("tag", ""), completed=completed)
        except ApiError as error:
            event |= {"status": "failed", "code": error.code if error.code in (400, 404) else 422}
        events.append(event)
    return Answer({"events": events}, status=200 if all(event["code"] == 200 for event in events) else 207)
