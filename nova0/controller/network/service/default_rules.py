"""Manages the rules that new security groups start with. Existing groups are not affected."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import DefaultRuleRow
from nova0.controller.network import groups
from nova0.controller.network.service import rule_checks

MAX_RULES = 50  # Half of the default rule quota of a project.
USES = {"used_in_default_sg": False, "used_in_non_default_sg": True}
COLUMNS = (*groups.COPIED, "remote_group_id", *USES)


class DefaultRuleSpec(rule_checks.RuleAttributes, kw_only=True):
    used_in_default_sg: bool | None = None
    used_in_non_default_sg: bool | None = None


@service_call("network GET /default-security-group-rules", needs="reader", resource="default_security_group_rule")
def visible(caller: Caller) -> Any:
    return DefaultRuleRow.select()


@service_call("network GET /default-security-group-rules/{id}", needs="reader", resource="default_security_group_rule")
def get(caller: Caller, id: str) -> DefaultRuleRow:
    return caller.store.read(lambda: _find(id))


@service_call("network POST /default-security-group-rules", needs="admin", resource="default_security_group_rule")
def create(caller: Caller, spec: DefaultRuleSpec) -> DefaultRuleRow:
    uses = USES | spec.given(*USES)
    values = rule_checks.columns(spec)

    def transaction() -> DefaultRuleRow:
        rows: Any = DefaultRuleRow.select().dicts()
        others = [row | {"remote_address_group_id": None} for row in rows]
        for other in others:
            is_same = rule_checks.match_key(other) == rule_checks.match_key(values)
            if is_same and any(uses[name] and other[name] for name in uses):
                message = f"Default security group rule already exists. Rule id is {other['id']}."
                raise errors.Conflict(message, "DefaultSecurityGroupRuleExists")
        if len(others) >= MAX_RULES:
            raise errors.Conflict(f"The limit of {MAX_RULES} default rules has been reached.", "OverQuota")
        return DefaultRuleRow.create(**{name: (values | uses)[name] for name in COLUMNS})

    return caller.store.write(transaction)


@service_call(
    "network DELETE /default-security-group-rules/{id}", needs="admin", resource="default_security_group_rule"
)
def delete(caller: Caller, id: str) -> None:
    caller.store.write(lambda: _find(id).delete_instance())


def _find(id: str) -> DefaultRuleRow:
    row = DefaultRuleRow.one("id", id)
    if row is None:
        raise errors.NotFound.of("Default security group rule", id, "DefaultSecurityGroupRuleNotFound")
    return row
