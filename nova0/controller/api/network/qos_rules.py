"""Rules of QoS policies. There is one kind: a limit of bandwidth, of which a policy has at most one each way."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing, qos_policies
from nova0.controller.api.network.qos_policies import RULE_TYPE
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import new_id, now
from nova0.controller.network.extensions import qos

Rule = dict[str, Any]
_NAME = "bandwidth_limit_rule"
_RULES = "/qos/policies/<policy_id>/bandwidth_limit_rules"
_MOST = 2**31 - 1
_KILOBITS = {"type": "integer", "minimum": 0, "maximum": _MOST}
_DIRECTIONS = ["ingress", "egress"]
_CHANGEABLE = {"max_kbps": _KILOBITS, "max_burst_kbps": _KILOBITS, "direction": {"enum": _DIRECTIONS}}
_CREATE = v.obj(_CHANGEABLE | listing.OWNED, ["max_kbps"])
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = ("id", *_CHANGEABLE)


def _find(rules: list[Rule], id: str) -> Rule:
    for rule in rules:
        if rule["id"] == id:
            return rule
    raise errors.NotFound.of("QoS rule", id, "QosRuleNotFound")


def _read(request: Request, policy_id: str) -> list[Rule]:
    rules: list[Rule] = request.store.read(lambda: qos_policies.get(request, policy_id).rules)
    return rules


def _write(request: Request, policy_id: str, change: Callable[[list[Rule]], None]) -> list[Rule]:
    def closure() -> tuple[list[Rule], list[str]]:
        row = qos_policies.get(request, policy_id)
        rules = list(row.rules)
        change(rules)
        if len({rule["direction"] for rule in rules}) < len(rules):
            raise errors.Conflict(
                f"direction: policy {policy_id} already has a bandwidth limit for this direction.", "QoSRulesConflict"
            )
        row.rules, row.revision, row.updated_at = rules, row.revision + 1, now()
        row.save()
        return rules, qos.policy_changed(policy_id)

    rules, affected = request.store.write(closure)
    listing.tell(request, affected)
    return rules


@route("GET", _RULES, needs="reader", query=listing.PAGED | dict.fromkeys(_FILTERS, listing.TEXT))
def index(request: Request, policy_id: str) -> dict[str, Any]:
    return listing.page_in_memory(request, "bandwidth_limit_rules", _read(request, policy_id))


@route("GET", f"{_RULES}/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, policy_id: str, id: str) -> dict[str, Any]:
    return {"bandwidth_limit_rule": listing.only_fields(request, _find(_read(request, policy_id), id))}


@route("POST", _RULES, needs="admin", success=201, takes=listing.body(_NAME, _CREATE))
def create(request: Request, policy_id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _CREATE)
    rule = {"id": new_id(), "direction": "egress", "max_burst_kbps": 0}
    rule |= {name: item[name] for name in _CHANGEABLE if name in item}
    _write(request, policy_id, lambda rules: rules.append(rule))
    return {"bandwidth_limit_rule": rule}


@route("PUT", f"{_RULES}/<id>", needs="admin", takes=listing.body(_NAME, _UPDATE))
def update(request: Request, policy_id: str, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, _NAME, _UPDATE, fixed=_CREATE)
    rules = _write(request, policy_id, lambda rules: _find(rules, id).update(item))
    return {"bandwidth_limit_rule": _find(rules, id)}


@route("DELETE", f"{_RULES}/<id>", needs="admin", success=204)
def delete(request: Request, policy_id: str, id: str) -> None:
    _write(request, policy_id, lambda rules: rules.remove(_find(rules, id)))


@route("GET", "/qos/rule-types", needs="reader")
def rule_types(request: Request) -> dict[str, Any]:
    return {"rule_types": [{"type": RULE_TYPE}]}


@route("GET", "/qos/rule-types/<name>", needs="admin")
def rule_type(request: Request, name: str) -> dict[str, Any]:
    if name != RULE_TYPE:
        raise errors.NotFound(f"nova0 does not support QoS rules of type {name}, only {RULE_TYPE}.", "HTTPNotFound")
    parameters: list[dict[str, Any]] = [
        {"parameter_name": one, "parameter_type": "range", "parameter_values": {"start": 0, "end": _MOST}}
        for one in ("max_kbps", "max_burst_kbps")
    ]
    parameters.append({"parameter_name": "direction", "parameter_type": "choices", "parameter_values": _DIRECTIONS})
    return {"rule_type": {"type": RULE_TYPE, "drivers": [{"name": "nova0", "supported_parameters": parameters}]}}
