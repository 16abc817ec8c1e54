"""Floating IPs: addresses of an external network that stand for fixed ones, and the pools that they come from."""

from __future__ import annotations

from typing import Any

import peewee

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, networks
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.network.routing import changes, external, floating
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow

RESOURCE = Resource(
    name="floatingip",
    path="floatingips",
    title="Floating IP",
    table=FloatingIpRow,
    quota=50,
    extensions={
        "fip-port-details": ("Floating IP Port Details Extension", "A floating IP shows its port."),
        "floatingip-pools": ("Floating IP Pools Extension", "The subnets that floating IPs come from."),
        "floating-ip-port-forwarding": ("Floating IP Port Forwarding", "Forwards TCP and UDP ports to servers."),
        "floating-ip-port-forwarding-description": ("Port forwarding description", "Forwardings have descriptions."),
        "expose-port-forwarding-in-fip": ("Expose Port Forwarding in Floating IP", "Lists its port forwardings."),
    },
)
_CHANGEABLE = {
    "description": v.TEXT,
    "port_id": v.or_null(v.UUID),
    "fixed_ip_address": v.or_null(v.IP),
    "qos_policy_id": v.missing("QoS for floating IPs", ""),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "floating_network_id": v.UUID,
        "subnet_id": v.or_null(v.UUID),
        "floating_ip_address": v.or_null(v.IP),
        "dns_domain": v.missing("external DNS for floating IPs", ""),
        "dns_name": v.missing("external DNS for floating IPs", ""),
    },
    ["floating_network_id"],
)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = {
    **listing.columns(FloatingIpRow, "router_id", "port_id"),
    "floating_network_id": FloatingIpRow.network_id,
    "floating_ip_address": FloatingIpRow.address,
    "fixed_ip_address": FloatingIpRow.fixed_ip,
    "status": peewee.Case(None, [(FloatingIpRow.router_id.is_null(), "DOWN")], "ACTIVE"),
}
_OF_PORT = ("name", "network_id", "mac_address", "admin_state_up", "device_id", "device_owner")


def _details(port: PortRow) -> dict[str, Any]:
    return {name: getattr(port, name) for name in _OF_PORT} | {"status": port.shown_status()}


def view(row: FloatingIpRow) -> dict[str, Any]:
    """Inside a store closure."""
    port = PortRow.one("id", row.port_id) if row.port_id else None
    forwardings = floating.forwardings_of(row.id) if row.router_id and not port else []
    return listing.common(row) | {
        "floating_network_id": row.network_id,
        "floating_ip_address": row.address,
        "router_id": row.router_id,
        "port_id": row.port_id,
        "fixed_ip_address": row.fixed_ip,
        "status": "ACTIVE" if row.router_id else "DOWN",
        "port_details": _details(port) if port else None,
        "port_forwardings": [forwarding_view(one) for one in forwardings],
    }


def forwarding_view(row: ForwardingRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "description": row.description,
        "protocol": row.protocol,
        "external_port": row.external_port,
        "internal_port_id": row.port_id,
        "internal_ip_address": row.fixed_ip,
        "internal_port": row.internal_port,
    }


def get(request: Request, id: str) -> FloatingIpRow:
    """Inside a store closure. ApiError 404."""
    return listing.get(request, FloatingIpRow, id, RESOURCE.title)


@route("GET", "/floatingips", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, FloatingIpRow)
    return listing.page(request, "floatingips", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", "/floatingips/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"floatingip": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/floatingips", needs="member", success=201, takes=listing.body("floatingip", _CREATE))
def create(request: Request) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "floatingip", _CREATE)
    made = request.store.write(lambda: view(make(request, item)))
    _describe(request, made)
    return {"floatingip": made}


def make(request: Request, item: dict[str, Any]) -> FloatingIpRow:
    """In a transaction, of a checked body."""
    if item.get("floating_ip_address") and not request.context.is_admin:
        raise errors.Forbidden("floating_ip_address: only an admin may set it.", "PolicyNotAuthorized")
    project_id, network = listing.owner(request, item), networks.get(request, item["floating_network_id"])
    external.check_open(network, request.context, "floatingip")
    limits.check(RESOURCE, project_id)
    row = floating.make(network.id, item.get("subnet_id"), item.get("floating_ip_address"), project_id=project_id)
    _change(request, row, item)
    row.save()
    return row


@route("PUT", "/floatingips/<id>", needs="member", takes=listing.body("floatingip", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    """An empty body sets it free, as in Neutron."""
    [item], _ = listing.wanted(request, "floatingip", _UPDATE, fixed=_CREATE)

    def closure() -> tuple[dict[str, Any], dict[str, Any]]:
        row = get(request, id)
        if_match.check(request, row)
        before = view(row)
        _change(request, row, item or {"port_id": None})
        changes.save(row)
        return before, view(row)

    before, changed = request.store.write(closure)
    _describe(request, before, changed)
    return {"floatingip": changed}


def _change(request: Request, row: FloatingIpRow, item: dict[str, Any]) -> None:
    row.description = item.get("description", row.description)
    port_id, fixed_ip = item.get("port_id", row.port_id), item.get("fixed_ip_address")
    if fixed_ip and not port_id:
        raise errors.BadRequest("Bad floatingip request: fixed_ip_address cannot be specified without a port_id.")
    if not port_id:
        floating.disassociate(row)
    elif fixed_ip or port_id != row.port_id:
        floating.associate(row, listing.get(request, PortRow, port_id, "Port"), fixed_ip)


@route("DELETE", "/floatingips/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> dict[str, Any]:
        row = get(request, id)
        if_match.check(request, row)
        before = view(row)
        floating.remove(row)
        return before

    _describe(request, request.store.write(closure))


def _describe(request: Request, *views: dict[str, Any]) -> None:
    """After the commit: a server's metadata names its floating address."""
    ports = [one["port_details"] for one in views if one["port_details"]]
    for server in {port["device_id"] for port in ports if port["device_owner"].startswith("compute:")}:
        request.services.guests.update_metadata(server)


@route("GET", "/floatingip_pools", needs="reader", query=listing.PAGED)
@route("GET", "/floatingip-pools", needs="reader", query=listing.PAGED)
def pools(request: Request) -> dict[str, Any]:
    """The IPv4 subnets of the external networks that the caller may use."""
    among = external.open_to(request.context).select(NetworkRow.id).order_by()
    selected = SubnetRow.select().where(SubnetRow.network_id.in_(among), SubnetRow.ip_version == 4)
    found = [
        {"subnet_id": row.id, "subnet_name": row.name, "network_id": row.network_id, "cidr": row.cidr}
        | dict.fromkeys(listing.OWNED, row.project_id)
        for row in request.store.read(lambda: list(selected.order_by(SubnetRow.created_at, SubnetRow.id)))
    ]
    return listing.page_in_memory(request, "floatingip_pools", found, id="subnet_id")
