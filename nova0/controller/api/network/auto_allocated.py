"""Get me a network: one is made for a project that asks for just any.

Where there is a default external network it gets a router to that; without one it has a way out through its hosts.
"""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing, networks, routers, subnet_pools, subnets
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.network import making, requested
from nova0.controller.network.routing import external, router_ports
from nova0.controller.network.routing import routers as routing
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.tables import RouterRow

RESOURCE = Resource(
    name="auto_allocated_topology",
    path="auto-allocated-topology",
    title="Auto-allocated topology",
    extensions={"auto-allocated-topology": ("Auto Allocated Topology Services", "Allocates a project's network.")},
)
_PROJECT = v.obj({"project_id": listing.DESCRIBED["name"]})
CIDR = "10.79.0.0/24"  # where there is no default pool: networks may have the same range


@route("GET", "/auto-allocated-topology/<project_id>", needs="member", query=listing.FIELDS)
def get_or_make(request: Request, project_id: str) -> dict[str, Any]:
    """With fields=dry-run nothing is made."""
    v.check(_PROJECT, {"project_id": project_id})
    listing.owner(request, {"project_id": project_id})
    if request.query.all("fields") == ["dry-run"]:
        return {"auto_allocated_topology": {"id": "dry-run=pass", "project_id": project_id, "tenant_id": project_id}}
    liveness = Liveness.of(request.services.hosts)
    row = request.store.write(lambda: _ensure(request, project_id, liveness))
    return {"auto_allocated_topology": {"id": row.id, "project_id": project_id, "tenant_id": project_id}}


@route("DELETE", "/auto-allocated-topology/<project_id>", needs="member", success=204)
def delete(request: Request, project_id: str) -> None:
    listing.owner(request, {"project_id": project_id})

    def closure() -> None:
        for router in RouterRow.where("project_id = ? AND auto_allocated", project_id):
            router.routes = []
            for row in _made_for(project_id):
                own = {subnet.id for subnet in making.subnets_of(row.id)}
                for subnet_id in own & {one.subnet_id for one in router_ports.held_inside(router.id)}:
                    routing.remove_interface(router, None, subnet_id)
            routing.remove(router)
        for row in _made_for(project_id):
            networks.remove(row)

    request.store.write(closure)


def for_server(request: Request, liveness: Liveness) -> None:
    """In the transaction that makes a server with networks "auto". ApiError 403 over a quota."""
    if not requested.usable(request.project_id):
        try:
            _ensure(request, request.project_id, liveness)
        except errors.Conflict as error:
            raise errors.Forbidden(f"Unable to automatically allocate a network: {error.message}") from None


def _made_for(project_id: str) -> list[NetworkRow]:
    return NetworkRow.where("project_id = ? AND auto_allocated", project_id)


def _ensure(request: Request, project_id: str, liveness: Liveness) -> NetworkRow:
    found = _made_for(project_id)
    row = found[0] if found else networks.make(request, {"name": "auto_allocated_network", "project_id": project_id})
    if not making.subnets_of(row.id):
        NetworkRow.change({"id": row.id}, auto_allocated=True)
        cut = {"use_default_subnetpool": True} if subnet_pools.default(request) else {"cidr": CIDR}
        subnet = subnets.make(request, {"network_id": row.id, "name": "auto_allocated_subnet_v4", **cut})
        if (outside := external.default(project_id)) and router_ports.ipv4_subnets(outside.id):
            gateway = {"network_id": outside.id}
            item = {"name": "auto_allocated_router", "project_id": project_id, "external_gateway_info": gateway}
            router = routers.make(request, item, liveness)
            router.auto_allocated = True
            routing.add_subnet(router, subnet)
            routing.saved(router)
    return row
