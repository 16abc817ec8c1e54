"""Manages QoS policies and decides who may apply them to ports and networks."""

from __future__ import annotations

from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import QosPolicyRow, RbacPolicyRow
from nova0.controller.network import resources
from nova0.controller.network.extensions import qos, qos_sharing
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional
from nova0.controller.network.sharing import EVERYBODY


class QosPolicyChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None
    shared: bool | None = None
    is_default: bool | None = None


class QosPolicySpec(QosPolicyChanges, kw_only=True):
    project_id: str | None = None
    tenant_id: str | None = None


class QosPolicy(NamedTuple):
    row: QosPolicyRow
    shared: bool  # Whether the policy is shared with the caller's project.


@service_call("network GET /qos/policies", needs="reader", resource="qos_policy")
def visible(caller: Caller) -> Any:
    return access.visible(caller, QosPolicyRow, qos_sharing.with_project(caller.context.project_id))


@service_call("network GET /qos/policies/{id}", needs="reader", resource="qos_policy")
def get(caller: Caller, id: str) -> QosPolicy:
    return caller.store.read(lambda: describe(caller, find(caller, id)))


def find(caller: Caller, id: str) -> QosPolicyRow:
    row: QosPolicyRow | None = QosPolicyRow.one("id", id)
    if row is None or not _may_use(caller, row):
        raise errors.NotFound.of(resources.QOS_POLICY.title, id, "QosPolicyNotFound")
    return row


def _may_use(caller: Caller, row: QosPolicyRow) -> bool:
    return caller.context.can_see(row.project_id) or qos_sharing.is_shared(row, caller.context.project_id)


def describe(caller: Caller, row: QosPolicyRow) -> QosPolicy:
    return QosPolicy(row, qos_sharing.is_shared(row, caller.context.project_id))


def resolve(caller: Caller, policy_id: str | None, current: str | None = None) -> str | None:
    """Return the new policy ID of a port or network. None keeps `current`, and an empty string removes it.

    The caller cannot replace a policy that it cannot see, so an admin can impose a limit on a project.
    """
    wanted = or_default(policy_id, current) or None
    if wanted == current:
        return current
    if current and not _may_use(caller, QosPolicyRow.known("id", current)):
        raise errors.Forbidden(
            f"qos_policy_id: only an admin can remove QoS policy {current}.", "PolicyRemoveAuthorizationError"
        )
    return find(caller, wanted).id if wanted else None


@service_call("network POST /qos/policies", needs="admin", resource="qos_policy")
def create(caller: Caller, *specs: QosPolicySpec) -> list[QosPolicy]:
    def insert(spec: QosPolicySpec) -> QosPolicy:
        row = QosPolicyRow(project_id=access.owner(caller, spec.project_id, spec.tenant_id))
        _apply(row, spec)
        row.save(force_insert=True)
        return describe(caller, row)

    return caller.store.write(lambda: [insert(spec) for spec in specs])


@service_call("network PUT /qos/policies/{id}", needs="admin", resource="qos_policy")
def update(caller: Caller, id: str, spec: QosPolicyChanges, *, precondition: Precondition = unconditional) -> QosPolicy:
    def transaction() -> QosPolicy:
        row = find(caller, id)
        precondition(row)
        _apply(row, spec)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return describe(caller, row)

    return caller.store.write(transaction)


@service_call("network DELETE /qos/policies/{id}", needs="admin", resource="qos_policy")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> None:
        row = find(caller, id)
        precondition(row)
        if user := qos.user_of(id):
            raise errors.Conflict(f"QoS Policy {id} is used by {user}.", "QosPolicyInUse")
        RbacPolicyRow.delete().where(RbacPolicyRow.object_id == id).execute()
        row.delete_instance()

    caller.store.write(transaction)


def _apply(row: QosPolicyRow, spec: QosPolicyChanges) -> None:
    if spec.is_default and qos.default_of(row.project_id) not in (None, row.id):
        message = f"is_default: A default QoS policy exists for project {row.project_id}."
        raise errors.Conflict(message, "QoSPoliciesDefaultAlreadyExists")
    if spec.shared and not row.shared:
        qos_sharing.grant(row, EVERYBODY, row.project_id)
    elif row.shared and spec.shared is False:
        qos_sharing.revoke(row, EVERYBODY, "QosPolicyInUse")
    spec.copy_to(row, "name", "description", "shared", "is_default")
