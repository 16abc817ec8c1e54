"""Stores the copies of the parent's projects, security groups, flavors and key pairs."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.cells import paths
from nova0.controller.cells.child.access import require_parent
from nova0.controller.compute import flavors, keypairs
from nova0.controller.compute.expiry import times as expiry
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import FlavorRow, KeypairRow
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import groups, revision
from nova0.controller.network.service import rule_checks
from nova0.controller.quota import limits
from nova0.objects.cell import Group, ProjectCopy
from nova0.objects.flavor import Flavor
from nova0.objects.instance import Keypair

# The parent enforces these quotas for all sites together. The administrator of a site can set lower ones.
_UNLIMITED = dict.fromkeys(("instances", "cores", "ram"), -1)


def save(caller: Caller, copy: ProjectCopy) -> None:
    domain_id = require_parent(caller)
    fingerprint = keypairs.read_public(copy.keypair.public_key, copy.keypair.type) if copy.keypair else ""

    def transaction() -> list[str]:
        _save_project(copy, domain_id)
        if copy.flavor:
            _save_flavor(copy.flavor, copy.id)
        if copy.keypair and copy.user_id:
            _save_keypair(copy.user_id, copy.keypair, fingerprint)
        affected = {network for id in copy.deleted_groups for network in _delete_group(id, copy.id)}
        changed = [group for group in copy.groups if _save_group(group, copy.id, is_update=copy.is_update)]
        changed_ids = [group.id for group in changed if _save_rules(group, copy.id)]
        return revision.touch(affected | revision.networks_using(changed_ids))

    if affected := caller.store.write(transaction):
        caller.services.guests.networks_changed(affected)


def _save_project(copy: ProjectCopy, domain_id: str) -> None:
    row = ProjectRow.one("id", copy.id)
    if row and row.domain_id != domain_id:
        raise Conflict(f"Project {copy.id} exists in this cloud and does not belong to the parent.")
    if row and not copy.is_update:
        return
    is_taken = ProjectRow.where("domain_id = ? AND name = ? AND id != ?", domain_id, copy.name, copy.id)
    name = f"{copy.name[:55]}-{copy.id[:8]}" if is_taken else copy.name
    extra = {key: value for key, value in row.extra.items() if key != expiry.EXPIRES_AT} if row else {}
    extra |= {expiry.EXPIRES_AT: copy.expires_at} if copy.expires_at else {}
    if row is None:
        ProjectRow.create(id=copy.id, name=name, domain_id=domain_id, extra=extra)
        limits.set_limits(copy.id, _UNLIMITED)
    elif (row.name, row.extra) != (name, extra):
        ProjectRow.change({"id": copy.id}, name=name, extra=extra)


def _save_flavor(original: Flavor, project_id: str) -> None:
    """Store a flavor as a private one that the project may use."""
    id, name = paths.FLAVOR_PREFIX + original.flavor_id, paths.FLAVOR_PREFIX + original.name
    if max(len(id), len(name)) > 255:
        raise BadRequest(f"The ID or the name of flavor {original.name} is too long to be copied to a cell.")
    flavor = msgspec.structs.replace(original, flavor_id=id, name=name, is_public=False, disabled=False)
    current, projects = None, set[str]()
    for row in FlavorRow.where("deleted_at IS NULL AND (flavor_id = ? OR name = ?)", id, name):
        if flavors.as_object(row) == flavor:
            current = row
        else:
            projects.update(row.projects if row.flavor_id == id else ())
            flavors.delete(row)
    if current is None:
        FlavorRow.create(**msgspec.structs.asdict(flavor), projects=sorted({*projects, project_id}))
    elif project_id not in current.projects:
        flavors.grant(current, project_id, strict=False)


def _save_keypair(user_id: str, key: Keypair, fingerprint: str) -> None:
    if UserRow.one("id", user_id):
        raise Conflict(f"User {user_id} exists in this cloud and does not belong to the parent.")
    for row in KeypairRow.where("user_id = ? AND name = ?", user_id, key.name):
        if (row.type, row.public_key) == (key.type, key.public_key):
            return
        row.delete_instance()
    keypairs.create(user_id, key.name, key.type, key.public_key, fingerprint)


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
