"""Allocates a network and a subnet for a project, and a router if there is a default external network."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.network import allocation, requested
from nova0.controller.network.routing import external, router_ports
from nova0.controller.network.routing import routers as routing
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.routing.tables import RouterRow
from nova0.controller.network.service import access, networks, routers, subnet_pools, subnets

CIDR = "10.79.0.0/24"  # Used if there is no default subnet pool. Networks may overlap.


@service_call("network GET /auto-allocated-topology/{id}", needs="member", resource="auto_allocated_topology")
def get_or_create(caller: Caller, project_id: str, *, dry_run: bool = False) -> NetworkRow | None:
    """Return the project's automatic network. With `dry_run`, only check permissions and return None."""
    access.owner(caller, project_id)
    if dry_run:
        return None
    liveness = Liveness.of(caller.services.hosts)
    return caller.store.write(lambda: _ensure(caller, project_id, liveness))


@service_call("network DELETE /auto-allocated-topology/{id}", needs="member", resource="auto_allocated_topology")
def delete(caller: Caller, project_id: str) -> None:
    access.owner(caller, project_id)
    caller.store.write(lambda: remove(project_id))


def remove(project_id: str) -> None:
    """Delete a project's automatic network and router in a transaction. Raise Conflict if they are in use."""
    for router in RouterRow.where("project_id = ? AND auto_allocated", project_id):
        router.routes = []
        for row in _networks_of(project_id):
            own = {subnet.id for subnet in allocation.subnets_of(row.id)}
            for subnet_id in own & {one.subnet_id for one in router_ports.held_inside(router.id)}:
                routing.remove_interface(router, None, subnet_id)
        routing.remove(router)
    for row in _networks_of(project_id):
        networks.remove(row)


def for_server(caller: Caller, liveness: Liveness) -> None:
    """Allocate a network if the project has none. Call it in the transaction that creates the server."""
    if not requested.usable(caller.project_id):
        try:
            _ensure(caller, caller.project_id, liveness)
        except errors.Conflict as error:
            raise errors.Forbidden(f"Unable to automatically allocate a network: {error.message}") from None


def _networks_of(project_id: str) -> list[NetworkRow]:
    return NetworkRow.where("project_id = ? AND auto_allocated", project_id)


def _ensure(caller: Caller, project_id: str, liveness: Liveness) -> NetworkRow:
    found = _networks_of(project_id)
    network = networks.NetworkSpec(name="auto_allocated_network", project_id=project_id)
    row = found[0] if found else networks.insert(caller, network)
    if not allocation.subnets_of(row.id):
        NetworkRow.change({"id": row.id}, auto_allocated=True)
        has_pool = subnet_pools.default(caller) is not None
        subnet = subnets.insert(
            caller,
            subnets.SubnetSpec(
                network_id=row.id,
                name="auto_allocated_subnet_v4",
                use_default_subnetpool=has_pool,
                cidr=None if has_pool else CIDR,
            ),
        )
        if (outside := external.default(project_id)) and router_ports.ipv4_subnets(outside.id):
            gateway = routers.Gateway(network_id=outside.id)
            spec = routers.RouterSpec(name="auto_allocated_router", project_id=project_id, gateway=gateway)
            router = routers.insert(caller, spec, liveness)
            router.auto_allocated = True
            routing.add_subnet(router, subnet)
            routing.saved(router)
    return row
