"""Keeps the rules of a single server in a security group of its own. Call these functions inside a transaction.

The group is an ordinary one, found by its name. The functions that change it return the networks to notify.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import PortRow, SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.network import quotas, resources, revision
from nova0.controller.network.groups import check_alike


def group_of(server_id: str, project_id: str) -> SecurityGroupRow | None:
    found = SecurityGroupRow.where("project_id = ? AND name = ? ORDER BY created_at", project_id, _name(server_id))
    return found[0] if found else None


def attach(port: PortRow) -> tuple[SecurityGroupRow, list[str]]:
    """Add the server's group to one of its ports, creating the group if necessary. Raise Conflict above the quota."""
    group = group_of(port.device_id, port.project_id)
    if group is None:
        quotas.check(resources.SECURITY_GROUP, port.project_id)
        # The group gets no default rules, because they could allow traffic that the port's other groups block.
        group = SecurityGroupRow.create(
            name=_name(port.device_id),
            project_id=port.project_id,
            description="Rules for one server. The group is deleted with the server.",
            stateful=all(SecurityGroupRow.known("id", id).stateful for id in port.security_groups),
        )
    if group.id in port.security_groups:
        return group, []
    check_alike([*port.security_groups, group.id])
    return group, _set_groups(port, [*port.security_groups, group.id])


def allow(port: PortRow, purpose: str, **rule: Any) -> list[str]:
    """Add an IPv4 rule with the description `purpose`, unless it exists. Raise Conflict above the quota."""
    group, affected = attach(port)
    values = {"security_group_id": group.id, "project_id": group.project_id, "ethertype": "IPv4", **rule}
    if SecurityGroupRuleRow.get_or_none(description=purpose, **values):
        return affected
    quotas.check(resources.SECURITY_GROUP_RULE, group.project_id)
    SecurityGroupRuleRow.create(description=purpose, **values)
    return [*affected, *_rules_changed(group)]


def revoke(server_id: str, project_id: str, purpose: str) -> list[str]:
    """Delete the rules with the description `purpose`, and the group if it has no other rules."""
    group, table = group_of(server_id, project_id), SecurityGroupRuleRow
    if group is None:
        return []
    if not table.delete().where(table.security_group_id == group.id, table.description == purpose).execute():
        return []
    affected = _rules_changed(group)
    if table.where("security_group_id = ? LIMIT 1", group.id):
        return affected
    return [*affected, *delete(server_id, project_id)]


def revoke_everywhere(project_id: str, purposes: set[str]) -> list[str]:
    """Delete the rules with these descriptions from the groups of all servers in a project."""
    rules = [one for one in SecurityGroupRuleRow.where("project_id = ?", project_id) if one.description in purposes]
    found = {(SecurityGroupRow.known("id", one.security_group_id).name, one.description) for one in rules}
    return [id for name, purpose in found for id in revoke(name.removeprefix(_name("")), project_id, purpose)]


def delete(server_id: str, project_id: str) -> list[str]:
    """Remove the group from the server, and delete it unless another port or another group's rule uses it."""
    group, table = group_of(server_id, project_id), SecurityGroupRuleRow
    if group is None:
        return []
    affected = []
    for port in list(PortRow.select().where(PortRow.security_groups.has(group.id), PortRow.device_id == server_id)):
        affected += _set_groups(port, [id for id in port.security_groups if id != group.id], removed=(group.id,))
    is_referenced = table.where("remote_group_id = ? AND security_group_id != ? LIMIT 1", group.id, group.id)
    if not is_referenced and not revision.count_in(group.id):
        table.delete().where(table.security_group_id == group.id).execute()
        group.delete_instance()
    return affected


def _name(server_id: str) -> str:
    return f"server-{server_id}"


def _rules_changed(group: SecurityGroupRow) -> list[str]:
    revision.group_changed(group.id)
    return revision.touch(revision.networks_using([group.id]))


def _set_groups(port: PortRow, groups: list[str], removed: tuple[str, ...] = ()) -> list[str]:
    port.security_groups, port.revision, port.updated_at = groups, port.revision + 1, now()
    port.save()
    return revision.ports_changed([port], removed)
