"""Stores a cell's copies of its parent's security groups."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import groups, revision
from nova0.controller.network.service import rule_checks
from nova0.objects.cell import Group, ProjectCopy


def save_groups(copy: ProjectCopy) -> list[str]:
    """Apply a copy's groups in a transaction, and return the networks whose hosts must be notified after the commit."""
    affected = {network for id in copy.deleted_groups for network in _delete_group(id, copy.id)}
    changed = [group for group in copy.groups if _save_group(group, copy.id, is_update=copy.is_update)]
    changed_ids = [group.id for group in changed if _save_rules(group, copy.id)]
    return revision.touch(affected | revision.networks_using(changed_ids))


def _delete_group(id: str, project_id: str) -> set[str]:
    """Delete a group unless ports of this site still use it. Return the networks whose rules have changed."""
    row = SecurityGroupRow.one("id", id)
    if row is None or row.project_id != project_id or revision.count_in(id):
        return set()
    affected, rules = revision.networks_naming([id]), SecurityGroupRuleRow
    rules.delete().where((rules.security_group_id == id) | (rules.remote_group_id == id)).execute()
    row.delete_instance()
    return affected


def _save_group(group: Group, project_id: str, *, is_update: bool) -> bool:
    """Create or update a group without its rules. Return whether its rules are to be set."""
    row = SecurityGroupRow.one("id", group.id)
    if row and row.project_id != project_id:
        raise Conflict(f"Security group {group.id} exists in another project of this cloud.")
    if row and not is_update:
        return False
    columns = {"name": group.name, "description": group.description, "stateful": group.stateful}
    if row is None:
        if group.name == groups.DEFAULT:  # A project has only one default group.
            SecurityGroupRow.change({"project_id": project_id, "name": groups.DEFAULT}, name="former default")
        SecurityGroupRow.create(id=group.id, project_id=project_id, **columns)
    elif any(getattr(row, name) != value for name, value in columns.items()):
        SecurityGroupRow.change({"id": group.id}, revision=row.revision + 1, updated_at=now(), **columns)
    return True


def _save_rules(group: Group, project_id: str) -> bool:
    """Replace the rules of a group, and return whether they have changed."""
    wanted: dict[tuple[Any, ...], dict[str, Any]] = {}
    for rule in group.rules:
        try:
            columns = rule_checks.columns(_RuleAttributes(**msgspec.structs.asdict(rule)))
        except ValueError:
            raise BadRequest(f"Security group {group.id} has an invalid rule.") from None
        if rule.remote_group_id is None or SecurityGroupRow.where(
            "id = ? AND project_id = ?", rule.remote_group_id, project_id
        ):
            wanted[rule_checks.match_key(columns)] = columns
    rows = SecurityGroupRuleRow.where("security_group_id = ?", group.id)
    extra = [row for row in rows if wanted.pop(rule_checks.match_key(row.__data__), None) is None]
    for row in extra:
        row.delete_instance()
    for columns in wanted.values():
        SecurityGroupRuleRow.create(security_group_id=group.id, project_id=project_id, **columns)
    if extra or wanted:
        revision.group_changed(group.id)
    return bool(extra or wanted)


class _RuleAttributes(rule_checks.RuleAttributes, kw_only=True):
    allows_port_0 = True  # The parent has accepted the rule, perhaps through its EC2 API.
