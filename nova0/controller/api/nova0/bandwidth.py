"""What a server has received and sent, by port, as its host last reported."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import usage_audit as usage
from nova0.controller.servers import instances

_BANDWIDTH_RESPONSE = {"bandwidth": [{"port_id": object, "in_bytes": object, "out_bytes": object}]}


@route("GET", "/bandwidth/<server_id>", needs="reader", returns=_BANDWIDTH_RESPONSE)
def show(request: Request, server_id: str) -> dict[str, Any]:
    row = request.store.read(lambda: instances.get(server_id, request.context, deleted=True))
    return {"bandwidth": usage.bandwidth(row)}
