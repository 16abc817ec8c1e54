"""Port forwardings: single TCP and UDP ports of a floating IP that lead to ports of guests."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import floating_ips, listing
from nova0.controller.api.network.floating_ips import forwarding_view as view
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow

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


def _get(request: Request, floatingip_id: str, id: str) -> tuple[FloatingIpRow, ForwardingRow]:
    address, row = floating_ips.get(request, floatingip_id), ForwardingRow.one("id", id)
    if row is None or row.floating_ip_id != address.id:
        raise errors.NotFound.of("Port Forwarding", id)
    return address, row


@route("GET", _PATH, needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request, floatingip_id: str) -> dict[str, Any]:
    request.store.read(lambda: floating_ips.get(request, floatingip_id))
    selected = ForwardingRow.select().where(ForwardingRow.floating_ip_id == floatingip_id)
    return listing.page(request, "port_forwardings", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", f"{_PATH}/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, floatingip_id: str, id: str) -> dict[str, Any]:
    _, row = request.store.read(lambda: _get(request, floatingip_id, id))
    return {_NAME: listing.only_fields(request, view(row))}


@route("POST", _PATH, needs="member", success=201, takes=listing.body(_NAME, _CREATE))
def create(request: Request, floatingip_id: str) -> dict[str, Any]:
    """It is of the project of its floating IP."""
    [item], _ = listing.wanted(request, _NAME, _CREATE)
    return {_NAME: view(request.store.write(lambda: _make(request, floating_ips.get(request, floatingip_id), item)))}


def _make(request: Request, address: FloatingIpRow, item: dict[str, Any]) -> ForwardingRow:
    port = listing.get(request, PortRow, item["internal_port_id"], "Port")
    values = {key: item[key] for key in ("id", "description", "external_port", "internal_port") if key in item}
    protocol = item.get("protocol", "tcp").lower()
    return floating.forward(address, port, item["internal_ip_address"], protocol=protocol, **values)


@route("PUT", f"{_PATH}/<id>", needs="member", takes=listing.body(_NAME, _UPDATE))
def update(request: Request, floatingip_id: str, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _UPDATE, fixed=_CREATE)

    def closure() -> ForwardingRow:
        address, row = _get(request, floatingip_id, id)
        floating.stop_forwarding(address, row)
        return _make(request, address, view(row) | item)

    return {_NAME: view(request.store.write(closure))}


@route("DELETE", f"{_PATH}/<id>", needs="member", success=204)
def delete(request: Request, floatingip_id: str, id: str) -> None:
    request.store.write(lambda: floating.stop_forwarding(*_get(request, floatingip_id, id)))
