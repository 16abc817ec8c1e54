"""RBAC policies: a network's owner lets another project use it. Only an admin lets all, or makes it external."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import limits, listing, networks
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, RbacPolicyRow
from nova0.controller.network import revision, sharing
from nova0.controller.routing import external

RESOURCE = Resource(
    name="rbac_policy",
    path="rbac-policies",
    title="RBAC policy",
    table=RbacPolicyRow,
    quota=10,
    extensions={"rbac-policies": ("RBAC Policies", "Networks are shared with single projects.")},
)
_TARGET = {"target_tenant": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": v.PRINTABLE}}
_ONLY = {"object_type": "network"}
_ACTIONS = {sharing.ACTION: sharing, external.ACTION: external}  # -> who has its `grant` and `revoke`
_CREATE = v.obj(
    _TARGET
    | listing.OWNED
    | {
        "object_id": v.UUID,
        "object_type": {"type": "string", "enum": ["network"], "missing": "policies on other things than networks"},
        "action": {"type": "string", "enum": list(_ACTIONS)},
    },
    ["object_id", "object_type", "action", "target_tenant"],
)
_UPDATE = v.obj(_TARGET, ["target_tenant"])
_FILTERS = listing.columns(RbacPolicyRow, "object_id", "target_tenant", "action") | _ONLY


def view(row: RbacPolicyRow) -> dict[str, Any]:
    own = {"id": row.id, "project_id": row.project_id, "tenant_id": row.project_id}
    return own | {"object_id": row.object_id, "target_tenant": row.target_tenant, "action": row.action} | _ONLY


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
        network = _changed(request, item["object_id"], item["action"], item["target_tenant"])
        return view(_ACTIONS[item["action"]].grant(network, item["target_tenant"], project_id))

    made = request.store.write(lambda: [one(item) for item in items])
    return listing.answer_created("rbac_policy", "rbac_policies", made, many)


@route("PUT", "/rbac-policies/<id>", needs="member", takes=listing.body("rbac_policy", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "rbac_policy", _UPDATE, fixed=_CREATE)

    def closure() -> RbacPolicyRow:
        row, target = get(request, id), item["target_tenant"]
        if target == row.target_tenant:
            return row
        network = _changed(request, row.object_id, row.action, target, row.target_tenant)
        rules = _ACTIONS[row.action]
        new = rules.grant(network, target, row.project_id)  # first: it may be what lets the others stay
        rules.revoke(network, row.target_tenant)
        RbacPolicyRow.change({"id": new.id}, id=id)
        return get(request, id)

    return {"rbac_policy": view(request.store.write(closure))}


@route("DELETE", "/rbac-policies/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        _ACTIONS[row.action].revoke(_changed(request, row.object_id, row.action), row.target_tenant)

    request.store.write(closure)


def _changed(request: Request, network_id: str, action: str, *targets: str) -> NetworkRow:
    """One whose sharing with those the caller may change; it gets a new revision. ApiError 403, 404."""
    network: NetworkRow = listing.own(request, networks.get(request, network_id), "Network")
    if sharing.EVERYBODY in targets and not request.context.is_admin:
        raise errors.Forbidden("target_tenant: only an admin shares with all projects.", "PolicyNotAuthorized")
    if action == external.ACTION and not request.context.is_admin:
        raise errors.Forbidden("action: only an admin makes a network external.", "PolicyNotAuthorized")
    revision.touch([network.id])
    return network
