"""Why a packet from a server would pass or be dropped, hop by hop. Nothing is sent."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import packet_traces as service

_FIELDS = {
    "server_id": v.UUID,
    "address": v.IP,
    "to_server_id": v.UUID,
    "ip_version": {"enum": [4, 6]},
    "protocol": {"type": "string", "minLength": 1, "maxLength": 16, "pattern": v.PRINTABLE},
    "port": {"type": "integer", "minimum": 1, "maximum": 65535},
}


@route(
    "POST",
    "/net-trace",
    needs="reader",
    also=(409,),
    body=v.wrapped("trace", _FIELDS, ["server_id"]),
    returns={"trace": object},
)
def trace(request: Request) -> dict[str, Any]:
    """To `address`, or to `to_server_id` at its address of `ip_version`. Without `protocol` it is TCP where there is a
    `port`, else a ping. Only an administrator is shown hosts, and what other projects have."""
    packet, found = service.trace(request, **request.body["trace"])
    sent = {"source": packet.source, "destination": packet.destination, "protocol": packet.name, "port": packet.port}
    return {"trace": sent | asdict(found)}
