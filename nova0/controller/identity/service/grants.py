"""Grants and revokes the roles of a user or group on a project, a domain or the system."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import asdict, astuple, replace

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import AssignmentRow, DomainRow, GroupRow, ProjectRow, RoleRow, UserRow
from nova0.controller.identity import access
from nova0.controller.identity.rows import commit, not_found

T = TypeVar("T")
TABLES: dict[str, Any] = {"user": UserRow, "group": GroupRow, "project": ProjectRow, "domain": DomainRow}


class Grant(Struct, frozen=True, kw_only=True):
    """The actor and the target of a role assignment."""

    actor_type: str = "user"  # "user" or "group"
    actor_id: str
    target_type: str = "project"  # "project", "domain" or "system"
    target_id: str  # The system has the ID "all".
    inherited: bool = False  # The role applies to all projects below the target instead of the target itself.


def list_roles(caller: Caller, grant: Grant) -> list[RoleRow]:
    def closure(columns: dict[str, Any]) -> list[RoleRow]:
        held = AssignmentRow.select(AssignmentRow.role_id).filter(**columns)
        return list(RoleRow.select().where(RoleRow.id.in_(held)).order_by(RoleRow.name))

    return _run(caller, "GET", "list_grants", grant, "", closure)


def get(caller: Caller, grant: Grant, role_id: str) -> AssignmentRow:
    return _run(caller, "GET", "check_grant", grant, role_id or not_found("role", role_id), _find)


def create(caller: Caller, grant: Grant, role_id: str) -> None:
    """Grant a role. Granting it again has no effect."""

    def closure(columns: dict[str, Any]) -> None:
        AssignmentRow.insert(**columns).on_conflict_ignore().execute()

    _run(caller, "PUT", "create_grant", grant, role_id or not_found("role", role_id), closure)


def delete(caller: Caller, grant: Grant, role_id: str) -> None:
    def closure(columns: dict[str, Any]) -> None:
        _find(columns).delete_instance()

    _run(caller, "DELETE", "revoke_grant", grant, role_id or not_found("role", role_id), closure)


def path_of(grant: Grant | AssignmentRow, role_id: str) -> str:
    """Return the path that identifies a grant in policy_file and in links. Without a role, it is the list's path."""
    target = "system" if grant.target_type == "system" else f"{grant.target_type}s/{grant.target_id}"
    path = f"/{target}/{grant.actor_type}s/{grant.actor_id}/roles" + (f"/{role_id}" if role_id else "")
    return f"/OS-INHERIT{path}/inherited_to_projects" if grant.inherited else path


def _run(
    caller: Caller, method: str, action: str, grant: Grant, role_id: str, work: Callable[[dict[str, Any]], T]
) -> T:
    """Authorize the call, whose name depends on the grant, and pass the assignment's columns to `work`."""
    needs = "reader" if method == "GET" else "manager"
    path = path_of(replace(grant, actor_id="{id}", target_id="{id}"), role_id and "{id}")

    @service_call(f"identity {method} {path}", needs=needs, resource="role_assignment")
    def call(caller: Caller) -> T:
        def closure() -> T:
            _check(caller, action, needs, grant, role_id)
            return work(asdict(grant) | ({"role_id": role_id} if role_id else {}))

        return caller.store.read(closure) if method == "GET" else commit(caller, closure)

    return call(caller)


def _check(caller: Caller, action: str, needs: str, grant: Grant, role_id: str) -> None:
    """Check that the caller may read or change the assignment, and that its actor, role and target exist."""
    actor_type, actor_id, target_type, target_id, inherited = astuple(grant)
    actor, role = TABLES[actor_type].one("id", actor_id), RoleRow.one("id", role_id)
    target = TABLES[target_type].one("id", target_id) if target_type in TABLES else None
    domain_id = getattr(target, "domain_id", target_id) if target else None
    if not access.has_role(caller, None, needs):
        is_own_project = target_id == caller.context.project_id and not inherited and access.manages_project(caller)
        if (
            not (is_own_project or access.has_role(caller, domain_id, needs))
            or not actor
            or actor.domain_id != domain_id
        ):
            access.refuse(action)
        if needs == "manager":
            access.require_not_delegated(caller, action)
        if needs == "manager" and not access.is_manager_grantable(role, domain_id):
            access.refuse(
                action, f" A manager can grant and revoke only the roles {', '.join(access.MANAGER_GRANTABLE_ROLES)}."
            )
    if actor is None:
        not_found(actor_type, actor_id)
    if role_id and role is None:
        not_found("role", role_id)
    if target is None and target_type in TABLES:
        not_found(target_type, target_id)
    on_projects = target_type != "domain" or inherited  # Keystone allows a direct grant on another domain.
    if role and role.domain_id not in ("", domain_id) and on_projects:
        raise errors.Forbidden(
            f"The role {role.name} belongs to domain {role.domain_id} and can be granted only in that domain."
        )


def _find(columns: dict[str, Any]) -> AssignmentRow:
    row: AssignmentRow | None = AssignmentRow.get_or_none(**columns)
    return row or not_found(
        "role assignment with role", "{role_id}, {actor_type}: {actor_id}".format(**columns), "role_assignment"
    )
