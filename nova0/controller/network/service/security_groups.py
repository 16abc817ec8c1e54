"""Manages security groups."""

from __future__ import annotations

from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.auth.tokens import is_parent
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.network import groups, quotas, resources, revision
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.servers import instances

_COLUMNS = ("name", "description", "stateful")


class SecurityGroupChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None
    stateful: bool | None = None


class SecurityGroupSpec(SecurityGroupChanges, kw_only=True):
    project_id: str | None = None
    tenant_id: str | None = None
    ethertypes: tuple[str, ...] | None = None  # If this is set, the group gets only the default rules for these.


class SecurityGroup(NamedTuple):
    row: SecurityGroupRow
    rules: list[SecurityGroupRuleRow]


@service_call("network GET /security-groups", needs="reader", resource="security_group")
def visible(caller: Caller) -> Any:
    return access.visible(caller, SecurityGroupRow)


@service_call("network GET /security-groups", needs="reader", resource="security_group")
def ensure_defaults(caller: Caller, *project_ids: str) -> None:
    """Create the missing default groups of a member's project, and of the given projects that the member can see."""
    if "member" not in caller.context.roles or is_parent(caller.identity):  # A parent cloud sends its own group.
        return
    asked = {caller.context.project_id, *project_ids}
    wanted = [project_id for project_id in asked if project_id and caller.context.can_see(project_id)]
    table = SecurityGroupRow
    own = table.select(table.project_id).where(table.name == groups.DEFAULT, table.project_id.in_(wanted))
    have = caller.store.read(lambda: {row.project_id for row in own})
    missing = [project_id for project_id in wanted if project_id not in have]
    if missing:
        caller.store.write(lambda: [groups.default_group(project_id) for project_id in missing])


@service_call("network GET /security-groups/{id}", needs="reader", resource="security_group")
def get(caller: Caller, id: str) -> SecurityGroup:
    return caller.store.read(lambda: SecurityGroup(find(caller, id), _rules(id)))


def find(caller: Caller, id: str) -> SecurityGroupRow:
    return access.find(caller, SecurityGroupRow, id, "Security group")


@service_call("network POST /security-groups", needs="member", resource="security_group")
def create(caller: Caller, *specs: SecurityGroupSpec) -> list[SecurityGroup]:
    """Create groups with the default rules."""

    def transaction() -> list[SecurityGroup]:
        created = [_insert(caller, spec) for spec in specs]
        return [SecurityGroup(row, _rules(row.id)) for row in created]

    return caller.store.write(transaction)


def _insert(caller: Caller, spec: SecurityGroupSpec) -> SecurityGroupRow:
    project_id = access.owner(caller, spec.project_id, spec.tenant_id)
    if spec.name == groups.DEFAULT:
        raise errors.Conflict("Default security group already exists.", "SecurityGroupDefaultAlreadyExists")
    groups.default_group(project_id)
    quotas.check(resources.SECURITY_GROUP, project_id)
    return groups.make(spec.ethertypes, project_id=project_id, **({"name": ""} | spec.given(*_COLUMNS)))


@service_call("network PUT /security-groups/{id}", needs="member", resource="security_group")
def update(
    caller: Caller, id: str, spec: SecurityGroupChanges, *, precondition: Precondition = unconditional
) -> SecurityGroup:
    def transaction() -> tuple[SecurityGroup, list[str]]:
        row = find(caller, id)
        precondition(row)
        if groups.DEFAULT in (row.name, spec.name) and or_default(spec.name, row.name) != row.name:
            raise errors.Conflict("Updating default security group not allowed.", "SecurityGroupCannotUpdateDefault")
        servers = revision.servers_in(id) if or_default(spec.name, row.name) != row.name else []
        if or_default(spec.stateful, row.stateful) != row.stateful and _users(row):
            raise errors.Conflict(f"stateful cannot be changed: Security Group {id} in use.", "SecurityGroupInUse")
        spec.copy_to(row, *_COLUMNS)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return SecurityGroup(row, _rules(id)), servers

    changed, servers = caller.store.write(transaction)
    if servers:
        caller.services.guests.update_metadata(*servers)  # The metadata includes the group names.
    return changed


@service_call("network DELETE /security-groups/{id}", needs="member", resource="security_group")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    """Delete an unused group, its rules, and the rules of other groups that refer to it."""

    def transaction() -> list[str]:
        row = find(caller, id)
        precondition(row)
        if row.name == groups.DEFAULT and not caller.context.is_admin:
            raise errors.Conflict(
                "Insufficient rights for removing default security group.", "SecurityGroupCannotRemoveDefault"
            )
        ports = _users(row)
        if ports:
            raise errors.Conflict(f"Security Group {id} in use by {ports} ports.", "SecurityGroupInUse")
        affected = revision.touch(revision.networks_naming([id]))
        table = SecurityGroupRuleRow
        table.delete().where((table.security_group_id == id) | (table.remote_group_id == id)).execute()
        row.delete_instance()
        return affected

    notify_hosts(caller, caller.store.write(transaction))


def _users(row: SecurityGroupRow) -> int:
    """Return the number of this cloud's ports and of the servers in cells that use a group."""
    return revision.count_in(row.id) + instances.count_in_cells_with(row.id, row.project_id)


def _rules(group_id: str) -> list[SecurityGroupRuleRow]:
    table = SecurityGroupRuleRow
    return list(table.select().where(table.security_group_id == group_id).order_by(table.created_at, table.id))
