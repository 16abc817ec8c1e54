"""RBAC policies let other projects use a network or a QoS policy. Only an admin shares with all projects."""

from __future__ import annotations

from types import ModuleType
from typing import Any

from peewee import Case

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import limits, listing, networks, qos_policies
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, QosPolicyRow, RbacPolicyRow
from nova0.controller.network import revision, sharing
from nova0.controller.network.extensions import qos_sharing
from nova0.controller.network.routing import external

RESOURCE = Resource(
    name="rbac_policy",
    path="rbac-policies",
    title="RBAC policy",
    table=RbacPolicyRow,
    quota=10,
    extensions={"rbac-policies": ("RBAC Policies", "Shares networks and QoS policies with specific projects.")},
)
_TARGET = {"target_tenant": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": v.PRINTABLE}}
_ACTIONS = {sharing.ACTION: sharing, external.ACTION: external}  # -> who has its `grant` and `revoke`
_CREATE = v.obj(
    _TARGET
    | listing.OWNED
    | {
        "object_id": v.UUID,
        "object_type": {
            "type": "string",
            "enum": ["network", "qos_policy"],
            "missing": "RBAC for objects other than networks and QoS policies",
        },
        "action": {"type": "string", "enum": list(_ACTIONS)},
    },
    ["object_id", "object_type", "action", "target_tenant"],
)
_UPDATE = v.obj(_TARGET, ["target_tenant"])
_OBJECT_TYPE = Case(
    None, [(RbacPolicyRow.object_id.in_(QosPolicyRow.select(QosPolicyRow.id)), "qos_policy")], "network"
)
_FILTERS = listing.columns(RbacPolicyRow, "object_id", "target_tenant", "action") | {"object_type": _OBJECT_TYPE}


def view(row: RbacPolicyRow) -> dict[str, Any]:
    own = {"id": row.id, "project_id": row.project_id, "tenant_id": row.project_id, "object_type": _object_type(row)}
    return own | {"object_id": row.object_id, "target_tenant": row.target_tenant, "action": row.action}


def _object_type(row: RbacPolicyRow) -> str:
    return "qos_policy" if QosPolicyRow.one("id", row.object_id) else "network"


def get(request: Request, id: str) -> RbacPolicyRow:
    """Inside a store closure. ApiError 404."""
    row = RbacPolicyRow.one("id", id)
    if row is None or not request.context.can_see(row.project_id):
        raise errors.NotFound.of(RESOURCE.title, id, "RbacPolicyNotFound")
    return row


@route("GET", "/rbac-policies", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, RbacPolicyRow)
    return listing.page(request, "rbac_policies", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", "/rbac-policies/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"rbac_policy": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route(
    "POST", "/rbac-policies", needs="member", success=201, takes=listing.body("rbac_policy", _CREATE, "rbac_policies")
)
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "rbac_policy", _CREATE, "rbac_policies")

    def one(item: dict[str, Any]) -> dict[str, Any]:
        project_id = listing.owner(request, item)
        limits.check(RESOURCE, project_id)
        rules, shared = _changed(request, item["object_type"], item["object_id"], item["action"], item["target_tenant"])
        return view(rules.grant(shared, item["target_tenant"], project_id))

    made = request.store.write(lambda: [one(item) for item in items])
    return listing.answer_created("rbac_policy", "rbac_policies", made, many)


@route("PUT", "/rbac-policies/<id>", needs="member", takes=listing.body("rbac_policy", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "rbac_policy", _UPDATE, fixed=_CREATE)

    def closure() -> dict[str, Any]:
        row, target = get(request, id), item["target_tenant"]
        if target == row.target_tenant:
            return view(row)
        rules, shared = _changed(request, _object_type(row), row.object_id, row.action, target, row.target_tenant)
        new = rules.grant(shared, target, row.project_id)  # first: it may be what lets the others stay
        rules.revoke(shared, row.target_tenant)
        RbacPolicyRow.change({"id": new.id}, id=id)
        return view(get(request, id))

    return {"rbac_policy": request.store.write(closure)}


@route("DELETE", "/rbac-policies/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        rules, shared = _changed(request, _object_type(row), row.object_id, row.action)
        rules.revoke(shared, row.target_tenant)

    request.store.write(closure)


def _changed(
    request: Request, object_type: str, id: str, action: str, *targets: str
) -> tuple[ModuleType, NetworkRow | QosPolicyRow]:
    """Check that the caller may change an object's sharing. Return the module that changes it, and the object."""
    resource = networks if object_type == "network" else qos_policies
    row = listing.own(request, resource.get(request, id), resource.RESOURCE.title)
    if sharing.EVERYBODY in targets and not request.context.is_admin:
        raise errors.Forbidden("target_tenant: only an admin can share with all projects.", "PolicyNotAuthorized")
    if object_type == "qos_policy":
        if action != sharing.ACTION:
            raise errors.BadRequest(f"action: a QoS policy supports only {sharing.ACTION}.", "InvalidActionForType")
        return qos_sharing, row
    if action == external.ACTION and not request.context.is_admin:
        raise errors.Forbidden("action: only an admin can make a network external.", "PolicyNotAuthorized")
    revision.touch([id])
    return _ACTIONS[action], row
