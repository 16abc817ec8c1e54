"""Shares QoS policies with other projects through RBAC policies. Call it inside a store transaction."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.db.network_tables import NetworkRow, PortRow, QosPolicyRow, RbacPolicyRow
from nova0.controller.network.sharing import EVERYBODY


def with_project(project_id: str) -> Any:
    """Return an SQL condition for the QoS policies that are shared with the project."""
    named = RbacPolicyRow.select(RbacPolicyRow.object_id).where(RbacPolicyRow.target_tenant == project_id)
    return QosPolicyRow.shared | QosPolicyRow.id.in_(named)


def is_shared(policy: QosPolicyRow, project_id: str) -> bool:
    return bool(policy.shared) or project_id in _targets(policy)


def grant(policy: QosPolicyRow, target: str, project_id: str) -> RbacPolicyRow:
    """Create an RBAC policy in `project_id` that lets `target` use the QoS policy. Raises Conflict if one exists."""
    if target in _targets(policy):
        message = f"QoS policy {policy.id} already has an RBAC policy for target_tenant {target}."
        raise errors.Conflict(message, "DuplicateRbacPolicy")
    if target == EVERYBODY:
        _set_shared(policy, True)
    return RbacPolicyRow.create(project_id=project_id, object_id=policy.id, target_tenant=target)


def revoke(policy: QosPolicyRow, target: str, kind: str = "RbacPolicyInUse") -> None:
    """Delete the RBAC policy for `target`. Raises Conflict if a project that uses the QoS policy would lose access."""
    RbacPolicyRow.delete().where(RbacPolicyRow.object_id == policy.id, RbacPolicyRow.target_tenant == target).execute()
    if target == EVERYBODY:
        _set_shared(policy, False)
    if policy.shared:
        return
    allowed = [policy.project_id, *_targets(policy)]
    tables: dict[str, Any] = {"network": NetworkRow, "port": PortRow}
    for name, table in tables.items():
        users = table.select().where(table.qos_policy_id == policy.id, table.project_id.not_in(allowed))
        if user := (users if target == EVERYBODY else users.where(table.project_id == target)).first():
            raise errors.Conflict(f"QoS Policy {policy.id} is used by {name} {user.id}.", kind)


def _set_shared(policy: QosPolicyRow, shared: bool) -> None:
    policy.shared = shared
    QosPolicyRow.change({"id": policy.id}, shared=shared)


def _targets(policy: QosPolicyRow) -> set[str]:
    return {row.target_tenant for row in RbacPolicyRow.where("object_id = ?", policy.id)}
