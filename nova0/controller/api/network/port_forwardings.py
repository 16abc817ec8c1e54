"""Port forwardings: single TCP and UDP ports of a floating IP that lead to ports of guests."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network.floating_ips import forwarding_view as view
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.routing.tables import ForwardingRow
from nova0.controller.network.service import port_forwardings as service

_PATH, _NAME = "/floatingips/<floatingip_id>/port_forwardings", "port_forwarding"
_NUMBER = {"type": "integer", "minimum": 1, "maximum": 65535}
_CHANGEABLE = {
    "description": v.TEXT,
    "protocol": {"type": "string", "enum": ["tcp", "udp", "TCP", "UDP"]},
    "external_port": _NUMBER,
    "internal_port": _NUMBER,
    "internal_port_id": v.UUID,
    "internal_ip_address": v.IP,
    "external_port_range": v.missing("forwarding port ranges"),
    "internal_port_range": v.missing("forwarding port ranges"),
}
_CREATE = v.obj(
    _CHANGEABLE | listing.OWNED, ["external_port", "internal_port", "internal_port_id", "internal_ip_address"]
)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = {
    **listing.columns(ForwardingRow, "protocol", "external_port", "internal_port"),
    "internal_port_id": ForwardingRow.port_id,
    "internal_ip_address": ForwardingRow.fixed_ip,
}


@route("GET", _PATH, needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request, floatingip_id: str) -> dict[str, Any]:
    selected = service.visible(request, floatingip_id)
    return listing.page(request, "port_forwardings", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", f"{_PATH}/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, floatingip_id: str, id: str) -> dict[str, Any]:
    return {_NAME: listing.only_fields(request, view(service.get(request, floatingip_id, id)))}


@route("POST", _PATH, needs="member", success=201, takes=listing.body(_NAME, _CREATE))
def create(request: Request, floatingip_id: str) -> dict[str, Any]:
    """It is of the project of its floating IP."""
    [item], _ = listing.wanted(request, _NAME, _CREATE)
    return {_NAME: view(service.create(request, floatingip_id, listing.parse(service.ForwardingSpec, item)))}


@route("PUT", f"{_PATH}/<id>", needs="member", takes=listing.body(_NAME, _UPDATE))
def update(request: Request, floatingip_id: str, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _UPDATE, fixed=_CREATE)

    return {_NAME: view(service.update(request, floatingip_id, id, listing.parse(service.ForwardingChanges, item)))}


@route("DELETE", f"{_PATH}/<id>", needs="member", success=204)
def delete(request: Request, floatingip_id: str, id: str) -> None:
    service.delete(request, floatingip_id, id)
