"""Manages the rules that give a provider's groups access.

A rule for an existing project is an ordinary role assignment of the group. A rule for own projects is a class.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.auth import assignments, expiry
from nova0.controller.caller import Caller, service_call
from nova0.controller.compute.service import class_quotas
from nova0.controller.db.identity_tables import AssignmentRow, GroupRow, ProjectRow, RoleRow, UserRow
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.federation import entitlements, own_projects, providers
from nova0.controller.federation.entitlements import EVERYONE
from nova0.controller.federation.tables import LDAP, AccountRow, GroupClassRow, OwnProjectRow, ProviderRow
from nova0.controller.identity import access
from nova0.controller.identity.class_list import CLASS
from nova0.controller.identity.rows import commit, get_row, not_found


@service_call("identity GET /NOVA0-SSO/rules", needs="reader", resource="rule")
def visible(caller: Caller) -> list[dict[str, Any]]:
    """Describe the project roles of all external groups."""
    access.require(caller, "list_rules", None)
    where = (
        "actor_id IN (SELECT id FROM user_group WHERE provider_id != '') AND target_type = 'project' AND NOT inherited"
    )
    return caller.store.read(lambda: [_describe(row) for row in AssignmentRow.where(f"{where} ORDER BY id")])


@service_call("identity POST /NOVA0-SSO/rules", needs="admin", resource="rule")
def create(caller: Caller, *, group: str, project_id: str, role: str = "member", provider: str = "") -> dict[str, Any]:
    """Give a group a role on a project. Repeating the call has no effect."""
    source = caller.store.read(lambda: _provider(provider))

    def closure() -> AssignmentRow:
        target = {"target_type": "project", "target_id": get_row(ProjectRow, project_id, "project").id}
        columns = target | {"actor_type": "group", "actor_id": _group_id(source, group), "role_id": _role_id(role)}
        AssignmentRow.insert(**columns).on_conflict_ignore().execute()
        return AssignmentRow(**columns)

    row = caller.store.write(closure)
    _reconcile(caller, source, caller.store.read(lambda: entitlements.members(source, group)))
    return caller.store.read(lambda: _describe(row))


@service_call("identity GET /NOVA0-SSO/classes", needs="reader", resource="class")
def classes(caller: Caller) -> list[dict[str, Any]]:
    access.require(caller, "list_classes", None)
    return caller.store.read(lambda: list(map(_describe_class, GroupClassRow.where("TRUE ORDER BY name"))))


@service_call("identity PUT /NOVA0-SSO/classes/{id}", needs="admin", resource="class")
def save_class(caller: Caller, name: str, wanted: dict[str, Any]) -> dict[str, Any]:
    """Create a class, or change the given fields of a class and of its existing projects."""
    providers.check_name("class", name)
    expiry.check("class", {expiry.EXPIRES_AT: wanted.get("expires_at")})
    times: dict[str, Any] = {key: wanted[key] or None for key in ("expires_at", "lifetime") if key in wanted}
    source, rule = caller.store.write(partial(_save_class, name, wanted, times))

    def update(project_id: str, inner: Caller) -> None:
        if project := ProjectRow.one("id", project_id):
            class_quotas.update(inner, project_id, wanted.get("quotas", {}))
            if times:
                until = own_projects.expiry_of(rule, project.created_at)
                ProjectRow.change({"id": project_id}, extra=project.extra | {expiry.EXPIRES_AT: until})

    _reconcile(
        caller, source, caller.store.read(lambda: _owners(name) + entitlements.members(source, wanted.get("group", "")))
    )
    for project in caller.store.read(lambda: own_projects.projects_of(name)):
        try:
            caller.atomic(partial(update, project.id))
        except ApiError as error:
            raise Conflict(
                f"The class is saved, but updating its projects stopped at {project.name}: {error.message}"
            ) from None
    caller.services.tokens.forget()
    return caller.store.read(lambda: _describe_class(rule))


@service_call("identity DELETE /NOVA0-SSO/classes/{id}", needs="admin", resource="class")
def delete_class(caller: Caller, name: str) -> None:
    """Delete the rule of a class. The projects remain, and their users lose the role that the rule gave."""

    def closure() -> None:
        rule = GroupClassRow.one("name", name) or not_found("class", name)
        rule.delete_instance()
        source = providers.find(rule.provider_id)
        for account in AccountRow.where(
            "user_id IN (SELECT user_id FROM own_project WHERE class_name = ?) AND provider_id = ?", name, source.id
        ):
            entitlements.reconcile(source, account)

    commit(caller, closure)


def grants_admin(role_id: str) -> bool:
    """Return, inside a transaction, whether a role is the role admin or implies it."""
    return any(name.lower() == "admin" for _, name in assignments.Roles().given_by([role_id]))


def makes_everyone_admin(provider: ProviderRow) -> bool:
    """Return, inside a transaction, whether the group of all the provider's users has the role admin anywhere."""
    held = AssignmentRow.where("actor_id = ?", provider.group_id_of(EVERYONE))
    return any(map(grants_admin, {row.role_id for row in held}))


def needs_groups(provider: ProviderRow) -> bool:
    """Return, inside a transaction, whether a rule depends on a group that the provider reports."""
    has_rule = "(id IN (SELECT actor_id FROM role_assignment) OR id IN (SELECT group_id FROM group_class))"
    everyone = provider.group_id_of(EVERYONE)
    return bool(GroupRow.where(f"provider_id = ? AND id != ? AND {has_rule} LIMIT 1", provider.id, everyone))


def is_class(name: str) -> bool:
    return GroupClassRow.one("name", name) is not None


def forget_class(name: str) -> list[str]:
    """Delete the rule and the records of a class inside the transaction that starts its purge. Return its projects."""
    project_ids = [row.id for row in own_projects.projects_of(name) if row.extra.get(CLASS) == name]
    GroupClassRow.delete().where(GroupClassRow.name == name).execute()
    OwnProjectRow.delete().where(OwnProjectRow.class_name == name).execute()
    return project_ids


def _save_class(name: str, wanted: dict[str, Any], times: dict[str, Any]) -> tuple[ProviderRow, GroupClassRow]:
    old = GroupClassRow.one("name", name)
    if old is None and "group" not in wanted:
        raise BadRequest(f"class.group is required, because no group defines the class {name} yet.")
    source = _provider(wanted.get("provider") or (old.provider_id if old else ""))
    if old and old.provider_id != source.id:
        raise Conflict(f"The class {name} belongs to the provider {old.provider_id}. Choose another name.")
    columns = dict(old.__data__) if old else {"name": name, "provider_id": source.id, "quotas": {}}
    if "group" in wanted:
        columns["group_id"] = _group_id(source, wanted["group"])
    if "role" in wanted or old is None:
        columns["role_id"] = _role_id(wanted.get("role", "member"))
    GroupClassRow.put(**columns | times | {"quotas": columns["quotas"] | wanted.get("quotas", {})})
    return source, GroupClassRow.known("name", name)


def _reconcile(caller: Caller, provider: ProviderRow, user_ids: list[str]) -> None:
    def one(user_id: str) -> None:
        for account in AccountRow.where("user_id = ? AND provider_id = ?", user_id, provider.id):
            entitlements.reconcile(provider, account)

    entitlements.in_batches(caller.store, sorted(set(user_ids)), one)
    caller.services.tokens.forget()


def _owners(class_name: str) -> list[str]:
    return [row.user_id for row in OwnProjectRow.where("class_name = ?", class_name)]


def _provider(id: str) -> ProviderRow:
    """Return the named provider, or the only one."""
    rows = [providers.find(id)] if id else ProviderRow.where("TRUE ORDER BY id")
    if not rows:
        raise BadRequest(
            "The cloud has no identity provider. Add one with `nova0 sso add NAME` or `nova0 ldap add NAME`."
        )
    if len(rows) > 1:
        raise BadRequest(f"Specify the provider: {', '.join(row.id for row in rows)}.")
    return rows[0]


def _group_id(provider: ProviderRow, name: str) -> str:
    """Find a group of a directory. OIDC providers cannot list their groups, so a rule creates the group's row."""
    if provider.kind != LDAP or name == EVERYONE:
        entitlements.save_group(provider, provider.group_id_of(name), name)
        return provider.group_id_of(name)
    found = GroupRow.where("provider_id = ? AND LOWER(name) = LOWER(?) ORDER BY name != ?", provider.id, name, name)
    if not found:
        raise BadRequest(
            f"The directory {provider.id} has no group {name}. If it is new, run `nova0 sso check {provider.id}`."
        )
    return str(found[0].id)


def _role_id(name: str) -> str:
    return str((RoleRow.get_or_none(name=name, domain_id="") or not_found("role", name)).id)


def _name(table: Any, id: str) -> str:
    return getattr(table.one("id", id), "name", id)


def _describe_group(group_id: str, role_id: str) -> dict[str, Any]:
    count = assignments.members(group_id).count()
    return {
        "group": _name(GroupRow, group_id),
        "group_id": group_id,
        "role": _name(RoleRow, role_id),
        "role_id": role_id,
        "member_count": count,
    }


def _describe(row: AssignmentRow) -> dict[str, Any]:
    return _describe_group(row.actor_id, row.role_id) | {
        "provider": GroupRow.known("id", row.actor_id).provider_id,
        "project": _name(ProjectRow, row.target_id),
        "project_id": row.target_id,
    }


def _describe_class(row: GroupClassRow) -> dict[str, Any]:
    owned = OwnProjectRow.where("class_name = ? AND project_id IN (SELECT id FROM project)", row.name)
    return _describe_group(row.group_id, row.role_id) | {
        "name": row.name,
        "provider": row.provider_id,
        "quotas": row.quotas,
        "expires_at": row.expires_at,
        "lifetime": row.lifetime,
        "projects": [
            {"id": one.project_id, "user": _name(UserRow, one.user_id), "user_id": one.user_id} for one in owned
        ],
    }
