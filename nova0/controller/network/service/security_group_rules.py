"""Creates, replaces and deletes security group rules."""

from __future__ import annotations

from typing import Any

from msgspec import structs

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.network import quotas, resources, revision, server_firewall, server_ports
from nova0.controller.network.service import access, address_groups, rule_checks
from nova0.controller.network.service.arguments import Precondition, unconditional
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.servers import instances

RuleIds = dict[tuple[Any, ...], str]  # The IDs of a group's rules, by match key.


class RuleSpec(rule_checks.RuleAttributes, kw_only=True):
    security_group_id: str
    project_id: str | None = None
    tenant_id: str | None = None


@service_call("network GET /security-group-rules", needs="reader", resource="security_group_rule")
def visible(caller: Caller) -> Any:
    return access.visible(caller, SecurityGroupRuleRow)


@service_call("network GET /security-group-rules/{id}", needs="reader", resource="security_group_rule")
def get(caller: Caller, id: str) -> SecurityGroupRuleRow:
    return caller.store.read(lambda: access.find(caller, SecurityGroupRuleRow, id, "Security group rule"))


@service_call("network POST /security-group-rules", needs="member", resource="security_group_rule")
def create(caller: Caller, *specs: RuleSpec) -> list[SecurityGroupRuleRow]:
    def transaction() -> tuple[list[str], list[SecurityGroupRuleRow]]:
        known: dict[str, RuleIds] = {}
        rows = [_insert(caller, spec, known) for spec in specs]
        for group_id in known:
            revision.group_changed(group_id)
        return revision.touch(revision.networks_using(known)), rows

    affected, created = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return created


@service_call("network POST /security-group-rules", needs="member", resource="security_group_rule")
def replace(caller: Caller, specs: dict[str, RuleSpec]) -> None:
    """Replace the rules with these IDs, which the new rules keep."""

    def transaction() -> list[str]:
        old = [access.find(caller, SecurityGroupRuleRow, id, "Security group rule") for id in specs]
        for row in old:
            row.delete_instance()
        known: dict[str, RuleIds] = {}
        for row in old:
            _insert(caller, specs[row.id], known, replaced=row)
        groups = {*known, *(row.security_group_id for row in old)}
        for group_id in groups:
            revision.group_changed(group_id)
        return revision.touch(revision.networks_using(groups))

    notify_hosts(caller, caller.store.write(transaction))


@service_call("compute POST /servers/{id}/firewall-rules", needs="member", resource="server")
def create_for_server(caller: Caller, server_id: str, attributes: rule_checks.RuleAttributes) -> SecurityGroupRuleRow:
    """Add a rule to the server's own security group, which is created and attached if necessary."""

    def transaction() -> tuple[list[str], SecurityGroupRuleRow]:
        server, affected = instances.get(server_id, caller.context), set[str]()
        ports = [one for one in server_ports.rows_of(server.uuid) if one.port_security_enabled]
        if not ports:
            raise errors.Conflict(f"The server {server.name} has no interface with port security.")
        for port in ports:
            group, networks = server_firewall.attach(port)
            affected.update(networks)
        row = _insert(caller, RuleSpec(security_group_id=group.id, **structs.asdict(attributes)), {})
        revision.group_changed(group.id)
        return revision.touch(affected | revision.networks_using([group.id])), row

    affected, created = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return created


@service_call("network DELETE /security-group-rules/{id}", needs="member", resource="security_group_rule")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> list[str]:
        row = access.find(caller, SecurityGroupRuleRow, id, "Security group rule")
        precondition(row)
        row.delete_instance()
        revision.group_changed(row.security_group_id)
        return revision.touch(revision.networks_using([row.security_group_id]))

    notify_hosts(caller, caller.store.write(transaction))


def _insert(
    caller: Caller, spec: RuleSpec, known: dict[str, RuleIds], replaced: SecurityGroupRuleRow | None = None
) -> SecurityGroupRuleRow:
    """Insert a rule. `known` caches the rules of each group for the transaction."""
    group = access.find(caller, SecurityGroupRow, spec.security_group_id, "Security group")
    for name, project_id in spec.given("project_id", "tenant_id").items():
        if project_id != group.project_id:
            raise errors.BadRequest(
                f"{name}: a rule must belong to the project of its security group, {group.project_id}."
            )
    if replaced is None:
        quotas.check(resources.SECURITY_GROUP_RULE, group.project_id)
    values = rule_checks.columns(spec)
    if replaced:
        values |= {"id": replaced.id, "created_at": replaced.created_at, "revision": replaced.revision + 1}
    if values["remote_group_id"]:
        access.find(caller, SecurityGroupRow, values["remote_group_id"], "Security group")
    if values["remote_address_group_id"]:
        address_groups.find(caller, values["remote_address_group_id"])
    if group.id not in known:
        known[group.id] = _allowed_by(group.id)
    other = known[group.id].get(rule_checks.match_key(values))
    if other is not None:
        raise errors.Conflict(f"Security group rule already exists. Rule id is {other}.", "SecurityGroupRuleExists")
    row: SecurityGroupRuleRow = SecurityGroupRuleRow.create(
        security_group_id=group.id, project_id=group.project_id, **values
    )
    known[group.id][rule_checks.match_key(values)] = row.id
    return row


def _allowed_by(group_id: str) -> RuleIds:
    table = SecurityGroupRuleRow
    rows: Any = table.select(table.id, *(getattr(table, column) for column in rule_checks.MATCH_COLUMNS)).where(
        table.security_group_id == group_id
    )
    return {rule_checks.match_key(values): values["id"] for values in rows.dicts()}
