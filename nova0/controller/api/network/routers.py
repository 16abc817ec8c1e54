"""Routers: between a project's subnets, and to an external network. Every host runs those of its own guests."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, networks, ports, subnets
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.network import making
from nova0.controller.network.routing import external, router_ports, routers
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.router_ports import Held
from nova0.controller.network.routing.routers import Route
from nova0.controller.network.routing.tables import RouterRow

RESOURCE = Resource(
    name="router",
    path="routers",
    title="Router",
    table=RouterRow,
    quota=10,
    extensions={
        "router": ("Neutron L3 Router", "Routers between subnets and to external networks, and floating IPs."),
        "ext-gw-mode": ("Neutron L3 Configurable external gateway mode", "enable_snat of a router's gateway."),
        "extraroute": ("Neutron Extra Route", "Static routes of a router."),
        "extraroute-atomic": ("Atomically add/remove extra routes", "add_extraroutes and remove_extraroutes."),
    },
)
_ROUTE = v.obj({"destination": v.CIDR, "nexthop": v.IP}, ["destination", "nexthop"])
_ROUTES = {"type": ["array", "null"], "items": _ROUTE, "maxItems": 256}
_FIXED = {"type": "array", "items": v.obj({"subnet_id": v.UUID, "ip_address": v.IP}), "maxItems": 16}
_GATEWAY = {
    "network_id": v.UUID,
    "enable_snat": v.BOOLEAN,
    "external_fixed_ips": _FIXED,
    "qos_policy_id": v.missing("QoS for router gateways", ""),
}
_CHANGEABLE = {
    **listing.DESCRIBED,
    "admin_state_up": TRUTH,
    "external_gateway_info": v.or_null(v.obj(_GATEWAY)),
    "distributed": v.missing("centralized routers", True),
    "ha": v.missing("non-HA routers", True),
    "enable_ndp_proxy": v.missing("NDP proxies", False),
    "enable_default_route_bfd": v.missing("BFD for default routes", False),
    "enable_default_route_ecmp": v.missing("ECMP default routes", False),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "availability_zone_hints": {"type": "array", "maxItems": 1, "items": {"enum": ["nova"]}},
        "flavor_id": v.missing("network service flavors"),
    }
)
_UPDATE = v.obj(_CHANGEABLE | {"routes": _ROUTES})
_EXTRA = v.obj({"routes": _ROUTES}, ["routes"])
# Clients send back what `add_router_interface` has answered.
_INTERFACE = v.obj({"subnet_id": v.or_null(v.UUID), "port_id": v.or_null(v.UUID)}, extra=True)
_SAME = {"status": "ACTIVE", "distributed": True, "ha": True, "flavor_id": None}
_FILTERS = {"admin_state_up": RouterRow.admin_state_up, **_SAME}


def view(row: RouterRow) -> dict[str, Any]:
    """Inside a store closure."""
    gateway = None
    if row.gateway_port_id:
        held = sorted(router_ports.held_by(row.gateway_port_id), key=lambda one: one.interface.version)
        fixed = [{"subnet_id": one.subnet_id, "ip_address": one.ip} for one in held]
        gateway = {"network_id": row.external_network_id, "enable_snat": row.enable_snat, "external_fixed_ips": fixed}
    return listing.common(row) | {
        "admin_state_up": row.admin_state_up,
        "external_gateway_info": gateway,
        "routes": row.routes,
        "availability_zones": ["nova"],
        "availability_zone_hints": row.zone_hints,
        **_SAME,
    }


def get(request: Request, id: str) -> RouterRow:
    """Inside a store closure. ApiError 404."""
    return listing.get(request, RouterRow, id, RESOURCE.title)


@route("GET", "/routers", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    return listing.page(request, "routers", listing.visible(request, RouterRow), _FILTERS, lambda rows: map(view, rows))


@route("GET", "/routers/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"router": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/routers", needs="member", success=201, takes=listing.body("router", _CREATE, "routers"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "router", _CREATE, "routers")
    liveness = Liveness.of(request.services.hosts)
    made = request.store.write(lambda: [view(make(request, item, liveness)) for item in items])
    return listing.answer_created("router", "routers", made, many)


def make(request: Request, item: dict[str, Any], liveness: Liveness) -> RouterRow:
    """In a transaction, of a checked body."""
    project_id = listing.owner(request, item)
    limits.check(RESOURCE, project_id)
    hints = item.get("availability_zone_hints", [])
    row = RouterRow.create(project_id=project_id, vni=making.next_vni(), zone_hints=hints)
    _change(request, row, item, liveness)
    routers.saved(row)
    return row


@route("PUT", "/routers/<id>", needs="member", takes=listing.body("router", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "router", _UPDATE, fixed=_CREATE)
    liveness = Liveness.of(request.services.hosts)
    return _changed(request, id, lambda row: _change(request, row, item, liveness))


def _changed(request: Request, id: str, change: Callable[[RouterRow], None]) -> dict[str, Any]:
    def closure() -> dict[str, Any]:
        row = get(request, id)
        if_match.check(request, row)
        change(row)
        routers.saved(row)
        return view(row)

    return {"router": request.store.write(closure)}


def _change(request: Request, row: RouterRow, item: dict[str, Any], liveness: Liveness) -> None:
    for key in item.keys() & {"name", "description", "admin_state_up"}:
        setattr(row, key, item[key])
    if "routes" in item:
        routes = routers.plain_routes(item["routes"] or [])
        row.routes = [route for route in row.routes if route in routes]  # those that go hold no gateway back
    if item.get("external_gateway_info"):
        _set_gateway(request, row, item["external_gateway_info"], liveness)
    elif "external_gateway_info" in item:
        routers.clear_gateway(row)
    if "routes" in item:
        routers.set_routes(row, routes)


def _set_gateway(request: Request, row: RouterRow, info: dict[str, Any], liveness: Liveness) -> None:
    if "network_id" not in info:
        raise errors.BadRequest("external_gateway_info: network_id is required.", "InvalidInput")
    network = networks.get(request, info["network_id"])
    external.check_open(network, request.context, "router")
    fixed = [] if info.get("external_fixed_ips") in (None, [{}]) else info["external_fixed_ips"]
    snat = v.truth(info.get("enable_snat", True))
    stays = row.external_network_id == network.id
    if not request.context.is_admin:  # others may repeat what is
        if not snat and not (stays and not row.enable_snat):
            raise errors.Forbidden("enable_snat: only an admin may set it.", "PolicyNotAuthorized")
        if fixed and not (stays and router_ports.is_as_asked(row.gateway_port_id, fixed)):
            raise errors.Forbidden("external_fixed_ips: only an admin may set it.", "PolicyNotAuthorized")
    row.enable_snat = snat
    routers.set_gateway(row, network.id, fixed, liveness)


@route("DELETE", "/routers/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        if_match.check(request, row)
        routers.remove(row)

    request.store.write(closure)


@route("PUT", "/routers/<id>/add_router_interface", needs="member", body=_INTERFACE)
def add_interface(request: Request, id: str) -> dict[str, Any]:
    port_id, subnet_id = _named(request)
    if port_id and subnet_id:
        raise errors.BadRequest("Bad router request: Cannot specify both subnet-id and port-id.")

    def closure() -> tuple[list[str], dict[str, Any]]:
        row, affected = get(request, id), []
        if subnet_id:
            subnet = subnets.get(request, subnet_id)
            _check_own(request, subnet.network_id)
            limits.check(ports.RESOURCE, row.project_id)
            port = routers.add_subnet(row, subnet)
        else:
            port = listing.get(request, PortRow, str(port_id), "Port")
            _check_own(request, port.network_id)
            affected = routers.add_port(row, port)
        routers.saved(row)
        return affected, _interface(row, port.network_id, router_ports.held_by(port.id))

    affected, added = request.store.write(closure)
    listing.tell(request, affected)
    return added


def _check_own(request: Request, network_id: str) -> None:
    """An interface may send from any address: that is not for who only shares a network."""
    if not request.context.can_see(NetworkRow.known("id", network_id).project_id):
        raise errors.BadRequest(
            f"Bad router request: Cannot add interface to router because network {network_id} is not owned by project "
            "making the request."
        )


@route("PUT", "/routers/<id>/remove_router_interface", needs="member", body=_INTERFACE)
def remove_interface(request: Request, id: str) -> dict[str, Any]:
    port_id, subnet_id = _named(request)

    def closure() -> dict[str, Any]:
        row = get(request, id)
        network_id, gone = routers.remove_interface(row, port_id, subnet_id)
        routers.saved(row)
        return _interface(row, network_id, gone)

    removed = request.store.write(closure)
    listing.tell(request, [removed["network_id"]])
    return removed


def _named(request: Request) -> tuple[str | None, str | None]:
    named = request.body.get("port_id"), request.body.get("subnet_id")
    if not any(named):
        raise errors.BadRequest("Bad router request: Either subnet_id or port_id must be specified.")
    return named


def _interface(row: RouterRow, network_id: str, held: list[Held]) -> dict[str, Any]:
    return {
        "id": row.id,
        "project_id": row.project_id,
        "tenant_id": row.project_id,
        "network_id": network_id,
        "port_id": held[0].port_id,
        "subnet_id": held[0].subnet_id,
        "subnet_ids": [one.subnet_id for one in held],
    }


@route("PUT", "/routers/<id>/add_extraroutes", needs="member", takes=listing.body("router", _EXTRA))
def add_routes(request: Request, id: str) -> dict[str, Any]:
    """Those that it has already are no error."""
    named = _extra(request)
    return _changed(request, id, lambda row: routers.set_routes(row, _without(row.routes, named) + named))


@route("PUT", "/routers/<id>/remove_extraroutes", needs="member", takes=listing.body("router", _EXTRA))
def remove_routes(request: Request, id: str) -> dict[str, Any]:
    """Those that it does not have are no error."""
    named = _extra(request)
    return _changed(request, id, lambda row: routers.set_routes(row, _without(row.routes, named)))


def _extra(request: Request) -> list[Route]:
    [item], _ = listing.wanted(request, "router", _EXTRA)
    return routers.plain_routes(item["routes"] or [])


def _without(routes: list[Route], these: list[Route]) -> list[Route]:
    return [one for one in routes if one not in these]
