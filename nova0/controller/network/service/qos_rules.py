"""Manages the bandwidth limits of a QoS policy, which has at most one for each direction."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import new_id, now
from nova0.controller.network.extensions import qos
from nova0.controller.network.service import qos_policies
from nova0.controller.network.service.arguments import Spec
from nova0.controller.network.service.host_updates import notify_hosts

Rule = dict[str, Any]  # A rule as stored in its policy: id, direction, max_kbps and max_burst_kbps.


class RuleChanges(Spec, kw_only=True):
    max_kbps: int | None = None
    max_burst_kbps: int | None = None
    direction: str | None = None


@service_call("network GET /qos/policies/{id}/bandwidth_limit_rules", needs="reader", resource="qos_rule")
def of_policy(caller: Caller, policy_id: str) -> list[Rule]:
    rules: list[Rule] = caller.store.read(lambda: qos_policies.find(caller, policy_id).rules)
    return rules


@service_call("network GET /qos/policies/{id}/bandwidth_limit_rules/{id}", needs="reader", resource="qos_rule")
def get(caller: Caller, policy_id: str, id: str) -> Rule:
    return _find(of_policy(caller, policy_id), id)


@service_call("network POST /qos/policies/{id}/bandwidth_limit_rules", needs="admin", resource="qos_rule")
def create(
    caller: Caller, policy_id: str, *, max_kbps: int, max_burst_kbps: int = 0, direction: str = "egress"
) -> Rule:
    rule = {"id": new_id(), "direction": direction, "max_burst_kbps": max_burst_kbps, "max_kbps": max_kbps}
    _write(caller, policy_id, lambda rules: rules.append(rule))
    return rule


@service_call("network PUT /qos/policies/{id}/bandwidth_limit_rules/{id}", needs="admin", resource="qos_rule")
def update(caller: Caller, policy_id: str, id: str, spec: RuleChanges) -> Rule:
    rules = _write(caller, policy_id, lambda rules: _find(rules, id).update(spec.given()))
    return _find(rules, id)


@service_call("network DELETE /qos/policies/{id}/bandwidth_limit_rules/{id}", needs="admin", resource="qos_rule")
def delete(caller: Caller, policy_id: str, id: str) -> None:
    _write(caller, policy_id, lambda rules: rules.remove(_find(rules, id)))


def _find(rules: list[Rule], id: str) -> Rule:
    for rule in rules:
        if rule["id"] == id:
            return rule
    raise errors.NotFound.of("QoS rule", id, "QosRuleNotFound")


def _write(caller: Caller, policy_id: str, change: Callable[[list[Rule]], None]) -> list[Rule]:
    def transaction() -> tuple[list[Rule], list[str]]:
        row = qos_policies.find(caller, policy_id)
        rules = list(row.rules)
        change(rules)
        if len({rule["direction"] for rule in rules}) < len(rules):
            raise errors.Conflict(
                f"direction: policy {policy_id} already has a bandwidth limit for this direction.", "QoSRulesConflict"
            )
        row.rules, row.revision, row.updated_at = rules, row.revision + 1, now()
        row.save()
        return rules, qos.policy_changed(policy_id)

    rules, affected = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return rules
