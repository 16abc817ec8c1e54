"""Security groups as the compute API shows them: with their rules for what comes in."""

from __future__ import annotations

from typing import Any

from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow


def views(groups: list[SecurityGroupRow]) -> list[dict[str, Any]]:
    """Inside a store closure."""
    table = SecurityGroupRuleRow
    theirs = table.security_group_id.in_([group.id for group in groups]) & (table.direction == "ingress")
    named = SecurityGroupRow.id.in_(table.select(table.remote_group_id).where(theirs))
    remotes = {row.id: row for row in SecurityGroupRow.select().where(named)}
    rules: dict[str, list[dict[str, Any]]] = {group.id: [] for group in groups}
    for rule in table.select().where(theirs).order_by(table.created_at, table.id):
        rules[rule.security_group_id].append(rule_view(rule, remotes))
    return [
        {
            "id": group.id,
            "name": group.name,
            "description": group.description,
            "tenant_id": group.project_id,
            "rules": rules[group.id],
        }
        for group in groups
    ]


def rule_view(rule: SecurityGroupRuleRow, remotes: dict[str, SecurityGroupRow]) -> dict[str, Any]:
    """`remotes`: by id, the groups that rules name."""
    remote = remotes.get(rule.remote_group_id or "")
    everywhere = "::/0" if rule.ethertype == "IPv6" else "0.0.0.0/0"
    low, high = rule.port_range_min, rule.port_range_max
    if rule.protocol and low is None:
        low, high = (1, 65535) if rule.protocol in ("tcp", "udp") else (-1, -1)
    return {
        "id": rule.id,
        "parent_group_id": rule.security_group_id,
        "ip_protocol": rule.protocol,
        "from_port": low,
        "to_port": high,
        "ip_range": {}
        if rule.remote_group_id or rule.remote_address_group_id
        else {"cidr": rule.remote_ip_prefix or everywhere},
        "group": {"name": remote.name, "tenant_id": remote.project_id} if remote else {},
    }
