"""Shares networks and QoS policies with other projects."""

from __future__ import annotations

from types import ModuleType
from typing import Any, Literal, NamedTuple

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import NetworkRow, QosPolicyRow, RbacPolicyRow
from nova0.controller.network import quotas, resources, revision, sharing
from nova0.controller.network.extensions import qos_sharing
from nova0.controller.network.routing import external
from nova0.controller.network.service import access, networks, qos_policies
from nova0.controller.network.service.arguments import Spec

ACTIONS = {sharing.ACTION: sharing, external.ACTION: external}  # Each module provides `grant` and `revoke`.


class RbacPolicySpec(Spec, kw_only=True):
    object_type: Literal["network", "qos_policy"]
    object_id: str
    action: str
    target_tenant: str
    project_id: str | None = None
    tenant_id: str | None = None


class RbacPolicy(NamedTuple):
    row: RbacPolicyRow
    object_type: str


@service_call("network GET /rbac-policies", needs="reader", resource="rbac_policy")
def visible(caller: Caller) -> Any:
    return access.visible(caller, RbacPolicyRow)


@service_call("network GET /rbac-policies/{id}", needs="reader", resource="rbac_policy")
def get(caller: Caller, id: str) -> RbacPolicy:
    return caller.store.read(lambda: describe(find(caller, id)))


def find(caller: Caller, id: str) -> RbacPolicyRow:
    row = RbacPolicyRow.one("id", id)
    if row is None or not caller.context.can_see(row.project_id):
        raise errors.NotFound.of(resources.RBAC_POLICY.title, id, "RbacPolicyNotFound")
    return row


def describe(row: RbacPolicyRow) -> RbacPolicy:
    return RbacPolicy(row, _object_type(row))


def _object_type(row: RbacPolicyRow) -> str:
    return "qos_policy" if QosPolicyRow.one("id", row.object_id) else "network"


@service_call("network POST /rbac-policies", needs="member", resource="rbac_policy")
def create(caller: Caller, *specs: RbacPolicySpec) -> list[RbacPolicy]:
    def insert(spec: RbacPolicySpec) -> RbacPolicy:
        project_id = access.owner(caller, spec.project_id, spec.tenant_id)
        quotas.check(resources.RBAC_POLICY, project_id)
        rules, shared = _prepare_change(caller, spec.object_type, spec.object_id, spec.action, spec.target_tenant)
        return describe(rules.grant(shared, spec.target_tenant, project_id))

    return caller.store.write(lambda: [insert(spec) for spec in specs])


@service_call("network PUT /rbac-policies/{id}", needs="member", resource="rbac_policy")
def update(caller: Caller, id: str, *, target: str) -> RbacPolicy:
    def transaction() -> RbacPolicy:
        row = find(caller, id)
        if target == row.target_tenant:
            return describe(row)
        rules, shared = _prepare_change(caller, _object_type(row), row.object_id, row.action, target, row.target_tenant)
        new = rules.grant(shared, target, row.project_id)  # Grant first: the new target may cover the current users.
        rules.revoke(shared, row.target_tenant)
        RbacPolicyRow.change({"id": new.id}, id=id)
        return describe(find(caller, id))

    return caller.store.write(transaction)


@service_call("network DELETE /rbac-policies/{id}", needs="member", resource="rbac_policy")
def delete(caller: Caller, id: str) -> None:
    def transaction() -> None:
        row = find(caller, id)
        rules, shared = _prepare_change(caller, _object_type(row), row.object_id, row.action)
        rules.revoke(shared, row.target_tenant)

    caller.store.write(transaction)


def _prepare_change(
    caller: Caller, object_type: str, id: str, action: str, *targets: str
) -> tuple[ModuleType, NetworkRow | QosPolicyRow]:
    """Check that the caller may change an object's sharing. Return the module that changes it, and the object."""
    module, resource = (
        (networks, resources.NETWORK) if object_type == "network" else (qos_policies, resources.QOS_POLICY)
    )
    row = access.owned(caller, module.find(caller, id), resource.title)
    if sharing.EVERYBODY in targets and not caller.context.is_admin:
        raise errors.Forbidden("target_tenant: only an admin can share with all projects.", "PolicyNotAuthorized")
    if object_type == "qos_policy":
        if action != sharing.ACTION:
            raise errors.BadRequest(f"action: a QoS policy supports only {sharing.ACTION}.", "InvalidActionForType")
        return qos_sharing, row
    if action == external.ACTION and not caller.context.is_admin:
        raise errors.Forbidden("action: only an admin can make a network external.", "PolicyNotAuthorized")
    revision.touch([id])
    return ACTIONS[action], row
