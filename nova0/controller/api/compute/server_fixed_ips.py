"""One address more or less on a port of a server, by its actions, to 2.43."""

from __future__ import annotations

from nova0.controller.api.compute.server_actions import PATH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import server_interfaces as service

_ADD, _REMOVE = v.obj({"networkId": v.UUID}, ["networkId"]), v.obj({"address": v.IP}, ["address"])


@route("POST", PATH, action="addFixedIp", needs="member", until="2.43", success=202, body=_ADD)
def add(request: Request, server_id: str) -> None:
    service.add_fixed_ip(request, server_id, request.body["networkId"])


@route("POST", PATH, action="removeFixedIp", needs="member", until="2.43", success=202, body=_REMOVE)
def remove(request: Request, server_id: str) -> None:
    service.remove_fixed_ip(request, server_id, request.body["address"])
