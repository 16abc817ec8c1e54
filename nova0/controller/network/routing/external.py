"""External networks: which projects may have gateways and floating addresses on one. Inside a store closure.

A network is `external` just while it has a policy for that. Only admins make these, and the subnets of such a network:
hosts answer for its addresses on their own links.
"""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Any

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import NetworkRow, RbacPolicyRow, SubnetRow
from nova0.controller.hosts import host_records
from nova0.controller.network import addresses, allocation
from nova0.controller.network.routing import changes, floating
from nova0.controller.network.routing.router_ports import NO_PROJECT
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.sharing import EVERYBODY

ACTION = "access_as_external"
SIMULATED_CIDR = IPv4Network("198.51.100.0/24")  # This range is reserved for documentation (RFC 5737).


def for_project(project_id: str) -> Any:
    """SQL: a network is external for it."""
    table = RbacPolicyRow
    named = table.select(table.object_id).where(table.action == ACTION, table.target_tenant << [project_id, EVERYBODY])
    return NetworkRow.id.in_(named)


def open_to(context: RequestContext) -> Any:
    """A select of those that the caller may use, the default first, then the oldest."""
    table = NetworkRow
    selected = table.select().where(table.external).order_by(table.is_default.desc(), table.created_at, table.id)
    own = table.project_id == context.project_id
    return selected if context.is_admin else selected.where(own | for_project(context.project_id))


def is_open(network: NetworkRow, context: RequestContext) -> bool:
    """Whether it is one of these."""
    return bool(open_to(context).where(NetworkRow.id == network.id).exists())


def check_open(network: NetworkRow, context: RequestContext, what: str) -> None:
    """For a `what`: router or floatingip. ApiError 400."""
    if not is_open(network, context):
        raise errors.BadRequest(f"Bad {what} request: Network {network.id} is not a valid external network.")


def default(project_id: str) -> NetworkRow | None:
    """The one that a project's router is put on when it names none."""
    found: NetworkRow | None = NetworkRow.select().where(NetworkRow.is_default, for_project(project_id)).first()
    return found


def create_simulated() -> NetworkRow | None:
    """Create an external network for all projects, but only if the cloud has none and all its hosts are simulated."""
    if NetworkRow.where("external LIMIT 1") or set(host_records.reported("virt_type").values()) != {"fake"}:
        return None
    network = allocation.network(name="simulated-internet", project_id=NO_PROJECT)
    grant(network, EVERYBODY, NO_PROJECT)
    pools = addresses.default_pools(SIMULATED_CIDR, None)
    SubnetRow.create(
        network_id=network.id,
        project_id=NO_PROJECT,
        cidr=str(SIMULATED_CIDR),
        enable_dhcp=False,
        allocation_pools=pools,
    )
    return network


def set_default(network: NetworkRow, is_default: bool) -> None:
    """The caller saves it. ApiError 400, 409."""
    if is_default and not network.external:
        raise errors.BadRequest("is_default: only a network with router:external can be the default.", "InvalidInput")
    for other in NetworkRow.where("is_default AND id != ?", network.id) if is_default else ():
        raise errors.Conflict(f"A default external network already exists: {other.id}.", "DefaultExternalNetworkExists")
    network.is_default = is_default


def grant(network: NetworkRow, target: str, project_id: str) -> RbacPolicyRow:
    """`project_id`: the policy's own. ApiError 409 where there is one."""
    if target in _targets(network):
        message = f"An RBAC policy already exists with those values: target_tenant {target}, object_id {network.id}."
        raise errors.Conflict(message, "DuplicateRbacPolicy")
    network.external = True
    NetworkRow.change({"id": network.id}, external=True)
    return RbacPolicyRow.create(project_id=project_id, object_id=network.id, target_tenant=target, action=ACTION)


def revoke(network: NetworkRow, target: str | None = None) -> None:
    """That policy, or all. ApiError 409 where a project would be left with gateways or floating addresses on it."""
    if target == EVERYBODY and network.is_default:
        message = f"Network {network.id} is the default external network, which must stay available to all projects."
        raise errors.Conflict(message, "RbacPolicyInUse")
    left = _targets(network) - {target} if target else set()
    users = {row.project_id for row in RouterRow.where("external_network_id = ?", network.id, names=("project_id",))}
    users |= {row.project_id for row in FloatingIpRow.where("network_id = ?", network.id, names=("project_id",))}
    losing = users - left - {network.project_id} if target == EVERYBODY else users & {target} - {network.project_id}
    if (losing and EVERYBODY not in left) or (users and not left):
        raise errors.Conflict(
            f"External network {network.id} is in use: remove its router gateways and floating IPs first.",
            "RbacPolicyInUse" if target else "ExternalNetworkInUse",
        )
    table = RbacPolicyRow
    table.delete().where(
        table.object_id == network.id, table.action == ACTION, table.target_tenant.not_in(left)
    ).execute()
    if not left:
        network.external = network.is_default = False
        NetworkRow.change({"id": network.id}, external=False, is_default=False)


def _targets(network: NetworkRow) -> set[str]:
    return {row.target_tenant for row in RbacPolicyRow.where("object_id = ? AND action = ?", network.id, ACTION)}


def subnets_change(network_id: str, context: RequestContext) -> None:
    """Of any network. Routers on an external one are told its ranges again. ApiError 403."""
    network = NetworkRow.known("id", network_id)
    if network.physical_network is not None and not context.is_admin:
        raise errors.Forbidden("Only an admin can change the subnets of a provider network.", "PolicyNotAuthorized")
    if network.external:
        if not context.is_admin:
            raise errors.Forbidden(
                "Only an admin can change the subnets of an external network.", "PolicyNotAuthorized"
            )
        changes.changed(*(row.id for row in RouterRow.where("external_network_id = ?", network_id, names=("id",))))


def drop_unused(network: NetworkRow) -> None:
    """Floating addresses that lead nowhere go with their network, as in Neutron."""
    for row in FloatingIpRow.where("network_id = ? AND router_id IS NULL", network.id):
        floating.remove(row)
