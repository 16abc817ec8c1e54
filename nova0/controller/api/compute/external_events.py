"""Events of other services about servers. nova0's networks are its own, so nothing ever waits for one."""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances, server_actions
from nova0.controller.compute.operations.detach_interface import DETACH
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.network import facade as networks

_SINCE = {
    "network-changed": 1, "network-vif-plugged": 1, "network-vif-unplugged": 1, "network-vif-deleted": 1,
    "volume-extended": 51, "power-update": 76, "accelerator-request-bound": 82, "volume-reimaged": 93,
}  # fmt: skip
_POWER = {"POWER_ON": "os-start", "POWER_OFF": "os-stop"}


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
)
def create(request: Request) -> Answer:
    """Each has its own code; 207 where one of them is not 200. A service speaks of the servers of all projects."""
    events, context = [], dataclasses.replace(request.context, roles=request.context.roles | {"admin"})
    for sent in request.body["events"]:
        event = {"status": "completed", **sent, "code": 200}
        try:
            request.services.guests.networks_changed(request.store.write(partial(_act, context, event)))
            if event["name"] == "network-changed":
                request.services.guests.update_metadata(event["server_uuid"])
        except ApiError as error:
            event |= {"status": "failed", "code": error.code if error.code in (400, 404) else 422}
        events.append(event)
    return Answer({"events": events}, status=200 if all(event["code"] == 200 for event in events) else 207)


def _act(context: RequestContext, event: dict[str, Any]) -> list[str]:
    """The networks that hosts are to look at again."""
    row, name, tag = instances.get(event["server_uuid"], context), event["name"], event.get("tag", "")
    if not row.host:
        raise Conflict("the server is not assigned to a host")
    if not name.startswith("network-") and not (name == "power-update" and tag in _POWER):
        raise BadRequest("the server has no such volume, accelerator or power state")
    if event["status"] == "completed" and name == "power-update":
        server_actions.begin(_POWER[tag], row.uuid, context)
    elif event["status"] == "completed" and name == "network-vif-deleted":
        server_actions.begin_task(DETACH.name, DETACH, row.uuid, context, {"port_id": tag})
    return networks.affected_networks(row.uuid)
