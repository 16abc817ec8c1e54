"""Routers: between a project's subnets, and to an external network. Every host runs those of its own guests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.routing.router_ports import Held
from nova0.controller.network.routing.routers import Route
from nova0.controller.network.routing.tables import RouterRow
from nova0.controller.network.service import routers as service

RESOURCE = replace(
    resources.ROUTER,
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
    "enable_snat": TRUTH,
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


def view(router: service.Router) -> dict[str, Any]:
    row, gateway = router.row, None
    if row.gateway_port_id:
        held = sorted(router.gateway_addresses, key=lambda one: one.interface.version)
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


@route("GET", "/routers", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    return listing.page(
        request, "routers", service.visible(request), _FILTERS, lambda rows: map(view, map(service.describe, rows))
    )


@route("GET", "/routers/<id>", needs="reader", query=listing.FIELDS, returns={"router": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"router": listing.only_fields(request, view(service.get(request, id)))}


@route("POST", "/routers", needs="member", success=201, takes=listing.body("router", _CREATE, "routers"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "router", _CREATE, "routers")
    created = service.create(request, *(listing.parse(service.RouterSpec, _with_gateway(item)) for item in items))
    return listing.answer_created("router", "routers", [view(one) for one in created], many)


@route("PUT", "/routers/<id>", needs="member", takes=listing.body("router", _UPDATE), returns={"router": object})
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "router", _UPDATE, fixed=_CREATE)
    changes = listing.parse(service.RouterChanges, _with_gateway(item), routes=[])
    return {"router": view(service.update(request, id, changes, precondition=if_match.of(request)))}


@route("DELETE", "/routers/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))


@route("PUT", "/routers/<id>/add_router_interface", needs="member", body=_INTERFACE)
def add_interface(request: Request, id: str) -> dict[str, Any]:
    port_id, subnet_id = request.body.get("port_id"), request.body.get("subnet_id")
    return _interface(*service.add_interface(request, id, port_id=port_id, subnet_id=subnet_id))


@route("PUT", "/routers/<id>/remove_router_interface", needs="member", body=_INTERFACE)
def remove_interface(request: Request, id: str) -> dict[str, Any]:
    port_id, subnet_id = request.body.get("port_id"), request.body.get("subnet_id")
    return _interface(*service.remove_interface(request, id, port_id=port_id, subnet_id=subnet_id))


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


@route(
    "PUT",
    "/routers/<id>/add_extraroutes",
    needs="member",
    takes=listing.body("router", _EXTRA),
    returns={"router": object},
)
def add_routes(request: Request, id: str) -> dict[str, Any]:
    """Those that it has already are no error."""
    return {"router": view(service.add_routes(request, id, _extra(request), precondition=if_match.of(request)))}


@route(
    "PUT",
    "/routers/<id>/remove_extraroutes",
    needs="member",
    takes=listing.body("router", _EXTRA),
    returns={"router": object},
)
def remove_routes(request: Request, id: str) -> dict[str, Any]:
    """Those that it does not have are no error."""
    return {"router": view(service.remove_routes(request, id, _extra(request), precondition=if_match.of(request)))}


def _extra(request: Request) -> list[Route]:
    [item], _ = listing.wanted(request, "router", _EXTRA)
    return item["routes"] or []


def _with_gateway(item: dict[str, Any]) -> dict[str, Any]:
    """Add `gateway`, the parsed form of external_gateway_info. Null and an empty object remove the gateway."""
    if info := item.get("external_gateway_info"):
        return item | {"gateway": listing.parse(service.Gateway, {"enable_snat": True} | info)}
    return item | {"gateway": None} if "external_gateway_info" in item else item
