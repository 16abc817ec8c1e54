"""Rules of QoS policies. There is one kind: a limit of bandwidth, of which a policy has at most one each way."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.network import listing
from nova0.controller.api.network.qos_policies import RULE_TYPE
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import qos_rules as service

_NAME = "bandwidth_limit_rule"
_RULES = "/qos/policies/<policy_id>/bandwidth_limit_rules"
_MOST = 2**31 - 1
_KILOBITS = {"type": "integer", "minimum": 0, "maximum": _MOST}
_DIRECTIONS = ["ingress", "egress"]
_CHANGEABLE = {"max_kbps": _KILOBITS, "max_burst_kbps": _KILOBITS, "direction": {"enum": _DIRECTIONS}}
_CREATE = v.obj(_CHANGEABLE | listing.OWNED, ["max_kbps"])
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = ("id", *_CHANGEABLE)


@route("GET", _RULES, needs="reader", query=listing.PAGED | dict.fromkeys(_FILTERS, listing.TEXT))
def index(request: Request, policy_id: str) -> dict[str, Any]:
    return listing.page_in_memory(request, "bandwidth_limit_rules", service.of_policy(request, policy_id))


@route("GET", f"{_RULES}/<id>", needs="reader", query=listing.FIELDS, returns={"bandwidth_limit_rule": object})
def show(request: Request, policy_id: str, id: str) -> dict[str, Any]:
    return {"bandwidth_limit_rule": listing.only_fields(request, service.get(request, policy_id, id))}


@route(
    "POST",
    _RULES,
    needs="admin",
    success=201,
    takes=listing.body(_NAME, _CREATE),
    returns={"bandwidth_limit_rule": object},
)
def create(request: Request, policy_id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _CREATE)
    values = {name: item[name] for name in _CHANGEABLE if name in item}
    return {"bandwidth_limit_rule": service.create(request, policy_id, **values)}


@route(
    "PUT", f"{_RULES}/<id>", needs="admin", takes=listing.body(_NAME, _UPDATE), returns={"bandwidth_limit_rule": object}
)
def update(request: Request, policy_id: str, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _UPDATE, fixed=_CREATE)
    return {"bandwidth_limit_rule": service.update(request, policy_id, id, listing.parse(service.RuleChanges, item))}


@route("DELETE", f"{_RULES}/<id>", needs="admin", success=204)
def delete(request: Request, policy_id: str, id: str) -> None:
    service.delete(request, policy_id, id)


@route("GET", "/qos/rule-types", needs="reader", returns={"rule_types": list})
def rule_types(request: Request) -> dict[str, Any]:
    return {"rule_types": [{"type": RULE_TYPE}]}


@route("GET", "/qos/rule-types/<name>", needs="admin", returns={"rule_type": {"type": object, "drivers": list}})
def rule_type(request: Request, name: str) -> dict[str, Any]:
    if name != RULE_TYPE:
        raise errors.NotFound(f"nova0 does not support QoS rules of type {name}, only {RULE_TYPE}.", "HTTPNotFound")
    parameters: list[dict[str, Any]] = [
        {"parameter_name": one, "parameter_type": "range", "parameter_values": {"start": 0, "end": _MOST}}
        for one in ("max_kbps", "max_burst_kbps")
    ]
    parameters.append({"parameter_name": "direction", "parameter_type": "choices", "parameter_values": _DIRECTIONS})
    return {"rule_type": {"type": RULE_TYPE, "drivers": [{"name": "nova0", "supported_parameters": parameters}]}}
