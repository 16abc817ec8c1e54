"""Which projects may use a network beside its own. Inside a store closure."""

from __future__ import annotations

from typing import Any

from peewee import fn

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import NetworkRow, PortRow, RbacPolicyRow

EVERYBODY = "*"
ACTION = "access_as_shared"
_POLICY = "target_tenant = ? AND object_id = ? AND action = ?"


def with_project(project_id: str) -> Any:
    """SQL: a network is shared with it."""
    table = RbacPolicyRow
    named = table.select(table.object_id).where(table.target_tenant == project_id, table.action == ACTION)
    return NetworkRow.shared | NetworkRow.id.in_(named)


def ports_on_networks_of(project_id: str) -> Any:
    """Return an SQL condition for the ports on this project's networks, which the project may read and delete."""
    return PortRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(NetworkRow.project_id == project_id))


def shares_a_network(project_id: str) -> bool:
    """Return whether the project owns a network that other projects may use."""
    policy = RbacPolicyRow.select().where(RbacPolicyRow.object_id == NetworkRow.id)
    return bool(NetworkRow.select().where(NetworkRow.project_id == project_id, fn.EXISTS(policy)).exists())


def is_shared(network: NetworkRow, project_id: str) -> bool:
    """With that project."""
    return network.shared or bool(RbacPolicyRow.where(_POLICY, project_id, network.id, ACTION))


def may_use(network: NetworkRow, context: RequestContext) -> bool:
    return context.can_see(network.project_id) or is_shared(network, context.project_id)


def check_plugs_into(network: NetworkRow, context: RequestContext) -> None:
    """Of a network that the caller sees. ApiError 403 where that is only because it is external."""
    if not may_use(network, context):
        message = f"It is not allowed to create an interface on external network {network.id}: use a floating IP."
        raise errors.Forbidden(message, "PolicyNotAuthorized")


def grant(network: NetworkRow, target: str, project_id: str) -> RbacPolicyRow:
    """`project_id`: the policy's own. ApiError 409 where there is one."""
    if RbacPolicyRow.where(_POLICY, target, network.id, ACTION):
        message = f"An RBAC policy already exists with those values: target_tenant {target}, object_id {network.id}."
        raise errors.Conflict(message, "DuplicateRbacPolicy")
    if target == EVERYBODY:
        NetworkRow.change({"id": network.id}, shared=True)
    return RbacPolicyRow.create(project_id=project_id, object_id=network.id, target_tenant=target)


def revoke(network: NetworkRow, target: str, kind: str = "RbacPolicyInUse") -> None:
    """ApiError 409 of that kind where a project would be left with ports on a network that it may not use."""
    table = RbacPolicyRow
    table.delete().where(table.object_id == network.id, table.target_tenant == target, table.action == ACTION).execute()
    left = {row.target_tenant for row in table.where("object_id = ? AND action = ?", network.id, ACTION)}
    ports = PortRow.select().where(
        PortRow.network_id == network.id, PortRow.project_id.not_in([network.project_id, ""])
    )
    ports = ports.where(PortRow.project_id.not_in(list(left)) if target == EVERYBODY else PortRow.project_id == target)
    if EVERYBODY not in left and ports.exists():
        raise errors.Conflict(
            f"Unable to reconfigure sharing settings for network {network.id}. Multiple tenants are using it: delete "
            "their ports first.",
            kind,
        )
    if target == EVERYBODY:
        NetworkRow.change({"id": network.id}, shared=False)
