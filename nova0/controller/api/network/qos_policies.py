"""QoS policies: an admin makes them, and who sees one gives it to ports and networks. Rules: qos_rules.py."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import QosPolicyRow, RbacPolicyRow
from nova0.controller.network.extensions import qos, qos_sharing
from nova0.controller.network.sharing import EVERYBODY

RESOURCE = Resource(
    name="policy",
    path="qos/policies",
    title="QoS policy",
    table=QosPolicyRow,
    extensions={
        "qos": ("Quality of Service", "Bandwidth limits for ports and networks."),
        "qos-bw-limit-direction": ("Direction for QoS bandwidth limit rule", "Ingress and egress limits."),
        "qos-default": ("QoS default policy", "A project's new networks get its default policy."),
        "qos-port-network-policy": ("QoS port network policy", "A port shows the policy of its network."),
        "qos-rule-type-details": ("Details of QoS rule types", "The parameters of each rule type."),
    },
)
RULE_TYPE = "bandwidth_limit"
_CHANGEABLE = {**listing.DESCRIBED, "shared": TRUTH, "is_default": TRUTH}
_CREATE = v.obj(_CHANGEABLE | listing.OWNED)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = listing.columns(QosPolicyRow, "shared", "is_default")


def view(row: QosPolicyRow, project_id: str) -> dict[str, Any]:
    rules = [rule | {"qos_policy_id": row.id, "type": RULE_TYPE} for rule in row.rules]
    shared = qos_sharing.is_shared(row, project_id)
    return listing.common(row) | {"shared": shared, "is_default": row.is_default, "rules": rules}


def get(request: Request, id: str) -> QosPolicyRow:
    """Inside a store closure: one that the caller may use. ApiError 404."""
    row: QosPolicyRow | None = QosPolicyRow.one("id", id)
    if row is None or not _may_use(request, row):
        raise errors.NotFound.of(RESOURCE.title, id, "QosPolicyNotFound")
    return row


def _may_use(request: Request, row: QosPolicyRow) -> bool:
    return request.context.can_see(row.project_id) or qos_sharing.is_shared(row, request.context.project_id)


def chosen(request: Request, item: dict[str, Any], had: str | None = None) -> str | None:
    """Inside a store closure: the policy that a port or a network has after this body. ApiError 404; 403 where it had
    one that the caller does not see, for that is how an admin holds a project to a limit."""
    wanted = item.get("qos_policy_id", had) or None
    if wanted == had:
        return had
    if had and not _may_use(request, QosPolicyRow.known("id", had)):
        raise errors.Forbidden(
            f"qos_policy_id: only an admin can remove QoS policy {had}.", "PolicyRemoveAuthorizationError"
        )
    return get(request, wanted).id if wanted else None


@route("GET", "/qos/policies", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    project_id = request.context.project_id
    shared = qos_sharing.with_project(project_id)
    selected = listing.visible(request, QosPolicyRow, shared)
    # Only a column can be a sort key, so the condition replaces it only when the caller filters by it.
    filters = _FILTERS | ({"shared": listing.whether(shared)} if request.query.get("shared") else {})
    return listing.page(request, "policies", selected, filters, lambda rows: (view(row, project_id) for row in rows))


@route("GET", "/qos/policies/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    shown = request.store.read(lambda: view(get(request, id), request.context.project_id))
    return {"policy": listing.only_fields(request, shown)}


@route("POST", "/qos/policies", needs="admin", success=201, takes=listing.body("policy", _CREATE, "policies"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "policy", _CREATE, "policies")

    def one(item: dict[str, Any]) -> dict[str, Any]:
        row = QosPolicyRow(project_id=listing.owner(request, item))
        _take(row, item)
        row.save(force_insert=True)
        return view(row, request.context.project_id)

    made = request.store.write(lambda: [one(item) for item in items])
    return listing.answer_created("policy", "policies", made, many)


@route("PUT", "/qos/policies/<id>", needs="admin", takes=listing.body("policy", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "policy", _UPDATE, fixed=_CREATE)

    def closure() -> dict[str, Any]:
        row = get(request, id)
        if_match.check(request, row)
        _take(row, item)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return view(row, request.context.project_id)

    return {"policy": request.store.write(closure)}


@route("DELETE", "/qos/policies/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        if_match.check(request, row)
        if user := qos.user_of(id):
            raise errors.Conflict(f"QoS Policy {id} is used by {user}.", "QosPolicyInUse")
        RbacPolicyRow.delete().where(RbacPolicyRow.object_id == id).execute()
        row.delete_instance()

    request.store.write(closure)


def _take(row: QosPolicyRow, item: dict[str, Any]) -> None:
    if item.get("is_default") and qos.default_of(row.project_id) not in (None, row.id):
        message = f"is_default: A default QoS policy exists for project {row.project_id}."
        raise errors.Conflict(message, "QoSPoliciesDefaultAlreadyExists")
    if item.get("shared") and not row.shared:
        qos_sharing.grant(row, EVERYBODY, row.project_id)
    elif row.shared and item.get("shared") is False:
        qos_sharing.revoke(row, EVERYBODY, "QosPolicyInUse")
    for name in item.keys() & _CHANGEABLE.keys():
        setattr(row, name, item[name])
