"""RBAC policies let other projects use a network or a QoS policy. Only an admin shares with all projects."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from peewee import Case

from nova0.controller.api.network import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import QosPolicyRow, RbacPolicyRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.service import rbac_policies as service

RESOURCE = replace(
    resources.RBAC_POLICY,
    extensions={"rbac-policies": ("RBAC Policies", "Shares networks and QoS policies with specific projects.")},
)
_TARGET = {"target_tenant": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": v.PRINTABLE}}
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
        "action": {"type": "string", "enum": list(service.ACTIONS)},
    },
    ["object_id", "object_type", "action", "target_tenant"],
)
_UPDATE = v.obj(_TARGET, ["target_tenant"])
_OBJECT_TYPE = Case(
    None, [(RbacPolicyRow.object_id.in_(QosPolicyRow.select(QosPolicyRow.id)), "qos_policy")], "network"
)
_FILTERS = listing.columns(RbacPolicyRow, "object_id", "target_tenant", "action") | {"object_type": _OBJECT_TYPE}


def view(policy: service.RbacPolicy) -> dict[str, Any]:
    row, object_type = policy
    own = {"id": row.id, "project_id": row.project_id, "tenant_id": row.project_id, "object_type": object_type}
    return own | {"object_id": row.object_id, "target_tenant": row.target_tenant, "action": row.action}


@route("GET", "/rbac-policies", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = service.visible(request)
    return listing.page(
        request, "rbac_policies", selected, _FILTERS, lambda rows: map(view, map(service.describe, rows))
    )


@route("GET", "/rbac-policies/<id>", needs="reader", query=listing.FIELDS, returns={"rbac_policy": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"rbac_policy": listing.only_fields(request, view(service.get(request, id)))}


@route(
    "POST", "/rbac-policies", needs="member", success=201, takes=listing.body("rbac_policy", _CREATE, "rbac_policies")
)
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "rbac_policy", _CREATE, "rbac_policies")

    created = service.create(request, *(listing.parse(service.RbacPolicySpec, item) for item in items))
    return listing.answer_created("rbac_policy", "rbac_policies", [view(one) for one in created], many)


@route(
    "PUT",
    "/rbac-policies/<id>",
    needs="member",
    takes=listing.body("rbac_policy", _UPDATE),
    returns={"rbac_policy": object},
)
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "rbac_policy", _UPDATE, fixed=_CREATE)

    return {"rbac_policy": view(service.update(request, id, target=item["target_tenant"]))}


@route("DELETE", "/rbac-policies/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)
