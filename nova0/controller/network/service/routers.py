"""Manages routers with their interfaces, gateways and static routes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.network import allocation, quotas, resources
from nova0.controller.network.routing import external, router_ports, routers
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.router_ports import Held
from nova0.controller.network.routing.routers import Route
from nova0.controller.network.routing.tables import RouterRow
from nova0.controller.network.service import access, networks, subnets
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional
from nova0.controller.network.service.host_updates import notify_hosts


class Gateway(Spec, kw_only=True):
    network_id: str | None = None  # A gateway without a network is refused.
    enable_snat: bool | None = None
    external_fixed_ips: list[dict[str, str]] | None = None


class RouterChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None
    admin_state_up: bool | None = None
    gateway: Gateway | UnsetType | None = UNSET  # None removes the gateway.
    routes: list[Route] | None = None


class RouterSpec(RouterChanges, kw_only=True):
    project_id: str | None = None
    tenant_id: str | None = None
    availability_zone_hints: list[str] | None = None


class Router(NamedTuple):
    row: RouterRow
    gateway_addresses: list[Held]


class Interface(NamedTuple):
    router: RouterRow
    network_id: str
    addresses: list[Held]


@service_call("network GET /routers", needs="reader", resource="router")
def visible(caller: Caller) -> Any:
    return access.visible(caller, RouterRow)


@service_call("network GET /routers/{id}", needs="reader", resource="router")
def get(caller: Caller, id: str) -> Router:
    return caller.store.read(lambda: describe(find(caller, id)))


def find(caller: Caller, id: str) -> RouterRow:
    return access.find(caller, RouterRow, id, resources.ROUTER.title)


def describe(row: RouterRow) -> Router:
    return Router(row, router_ports.held_by(row.gateway_port_id) if row.gateway_port_id else [])


@service_call("network POST /routers", needs="member", resource="router")
def create(caller: Caller, *specs: RouterSpec) -> list[Router]:
    liveness = Liveness.of(caller.services.hosts)
    return caller.store.write(lambda: [describe(insert(caller, spec, liveness)) for spec in specs])


def insert(caller: Caller, spec: RouterSpec, liveness: Liveness) -> RouterRow:
    project_id = access.owner(caller, spec.project_id, spec.tenant_id)
    quotas.check(resources.ROUTER, project_id)
    hints = spec.availability_zone_hints or []
    row = RouterRow.create(project_id=project_id, vni=allocation.next_vni(), zone_hints=hints)
    _apply(caller, row, spec, liveness)
    routers.saved(row)
    return row


@service_call("network PUT /routers/{id}", needs="member", resource="router")
def update(caller: Caller, id: str, spec: RouterChanges, *, precondition: Precondition = unconditional) -> Router:
    liveness = Liveness.of(caller.services.hosts)
    return _modify(caller, id, precondition, lambda row: _apply(caller, row, spec, liveness))


@service_call("network DELETE /routers/{id}", needs="member", resource="router")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> None:
        row = find(caller, id)
        precondition(row)
        routers.remove(row)

    caller.store.write(transaction)


@service_call("network PUT /routers/{id}/add_router_interface", needs="member", resource="router")
def add_interface(caller: Caller, id: str, *, port_id: str | None = None, subnet_id: str | None = None) -> Interface:
    _require_port_or_subnet(port_id, subnet_id)
    if port_id and subnet_id:
        raise errors.BadRequest("Bad router request: Cannot specify both subnet-id and port-id.")

    def transaction() -> tuple[list[str], Interface]:
        row, affected = find(caller, id), []
        if subnet_id:
            subnet = subnets.find(caller, subnet_id)
            _check_own(caller, subnet.network_id)
            quotas.check(resources.PORT, row.project_id)
            port = routers.add_subnet(row, subnet)
        else:
            port = access.find(caller, PortRow, str(port_id), "Port")
            _check_own(caller, port.network_id)
            affected = routers.add_port(row, port)
        routers.saved(row)
        return affected, Interface(row, port.network_id, router_ports.held_by(port.id))

    affected, added = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return added


@service_call("network PUT /routers/{id}/remove_router_interface", needs="member", resource="router")
def remove_interface(caller: Caller, id: str, *, port_id: str | None = None, subnet_id: str | None = None) -> Interface:
    _require_port_or_subnet(port_id, subnet_id)

    def transaction() -> Interface:
        row = find(caller, id)
        network_id, gone = routers.remove_interface(row, port_id, subnet_id)
        routers.saved(row)
        return Interface(row, network_id, gone)

    removed = caller.store.write(transaction)
    notify_hosts(caller, [removed.network_id])
    return removed


@service_call("network PUT /routers/{id}/add_extraroutes", needs="member", resource="router")
def add_routes(caller: Caller, id: str, routes: list[Route], *, precondition: Precondition = unconditional) -> Router:
    """Add static routes. Routes that already exist are accepted."""
    named = routers.plain_routes(routes)
    return _modify(caller, id, precondition, lambda row: routers.set_routes(row, _without(row.routes, named) + named))


@service_call("network PUT /routers/{id}/remove_extraroutes", needs="member", resource="router")
def remove_routes(
    caller: Caller, id: str, routes: list[Route], *, precondition: Precondition = unconditional
) -> Router:
    """Remove static routes. Routes that do not exist are ignored."""
    named = routers.plain_routes(routes)
    return _modify(caller, id, precondition, lambda row: routers.set_routes(row, _without(row.routes, named)))


def _modify(caller: Caller, id: str, precondition: Precondition, change: Callable[[RouterRow], None]) -> Router:
    def transaction() -> Router:
        row = find(caller, id)
        precondition(row)
        change(row)
        routers.saved(row)
        return describe(row)

    return caller.store.write(transaction)


def _apply(caller: Caller, row: RouterRow, spec: RouterChanges, liveness: Liveness) -> None:
    spec.copy_to(row, "name", "description", "admin_state_up")
    if spec.routes is not None:
        routes = routers.plain_routes(spec.routes)
        row.routes = [route for route in row.routes if route in routes]  # Removed routes must not block the gateway.
    if isinstance(spec.gateway, Gateway):
        _set_gateway(caller, row, spec.gateway, liveness)
    elif spec.gateway is None:
        routers.clear_gateway(row)
    if spec.routes is not None:
        routers.set_routes(row, routes)


def _set_gateway(caller: Caller, row: RouterRow, spec: Gateway, liveness: Liveness) -> None:
    if spec.network_id is None:
        raise errors.BadRequest("external_gateway_info: network_id is required.", "InvalidInput")
    network = networks.find(caller, spec.network_id)
    external.check_open(network, caller.context, "router")
    fixed = [] if spec.external_fixed_ips == [{}] else spec.external_fixed_ips or []
    snat = or_default(spec.enable_snat, True)
    stays = row.external_network_id == network.id
    if not caller.context.is_admin:  # Other callers may only repeat the current values.
        if not snat and not (stays and not row.enable_snat):
            raise errors.Forbidden("enable_snat: only an admin may set it.", "PolicyNotAuthorized")
        if fixed and not (stays and router_ports.is_as_asked(row.gateway_port_id, fixed)):
            raise errors.Forbidden("external_fixed_ips: only an admin may set it.", "PolicyNotAuthorized")
    row.enable_snat = snat
    routers.set_gateway(row, network.id, fixed, liveness)


def _check_own(caller: Caller, network_id: str) -> None:
    """Require that the caller owns the network, because a router interface can send from any address."""
    if not caller.context.can_see(NetworkRow.known("id", network_id).project_id):
        raise errors.BadRequest(
            f"Bad router request: Cannot add interface to router because network {network_id} is not owned by project "
            "making the request."
        )


def _without(routes: list[Route], these: list[Route]) -> list[Route]:
    return [one for one in routes if one not in these]


def _require_port_or_subnet(port_id: str | None, subnet_id: str | None) -> None:
    if not (port_id or subnet_id):
        raise errors.BadRequest("Bad router request: Either subnet_id or port_id must be specified.")
