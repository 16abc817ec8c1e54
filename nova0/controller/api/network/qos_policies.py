"""QoS policies: an admin makes them, and who sees one gives it to ports and networks. Rules: qos_rules.py."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import QosPolicyRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.extensions import qos_sharing
from nova0.controller.network.service import qos_policies as service

RESOURCE = replace(
    resources.QOS_POLICY,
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


def view(policy: service.QosPolicy) -> dict[str, Any]:
    row, shared = policy
    rules = [rule | {"qos_policy_id": row.id, "type": RULE_TYPE} for rule in row.rules]
    return listing.common(row) | {"shared": shared, "is_default": row.is_default, "rules": rules}


@route("GET", "/qos/policies", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    project_id = request.context.project_id
    shared = qos_sharing.with_project(project_id)
    selected = service.visible(request)
    # Only a column can be a sort key, so the condition replaces it only when the caller filters by it.
    filters = _FILTERS | ({"shared": listing.whether(shared)} if request.query.get("shared") else {})
    return listing.page(
        request, "policies", selected, filters, lambda rows: (view(service.describe(request, row)) for row in rows)
    )


@route("GET", "/qos/policies/<id>", needs="reader", query=listing.FIELDS, returns={"policy": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"policy": listing.only_fields(request, view(service.get(request, id)))}


@route("POST", "/qos/policies", needs="admin", success=201, takes=listing.body("policy", _CREATE, "policies"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "policy", _CREATE, "policies")

    created = service.create(request, *(listing.parse(service.QosPolicySpec, item) for item in items))
    return listing.answer_created("policy", "policies", [view(one) for one in created], many)


@route("PUT", "/qos/policies/<id>", needs="admin", takes=listing.body("policy", _UPDATE), returns={"policy": object})
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "policy", _UPDATE, fixed=_CREATE)

    changes = listing.parse(service.QosPolicyChanges, item)
    return {"policy": view(service.update(request, id, changes, precondition=if_match.of(request)))}


@route("DELETE", "/qos/policies/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
