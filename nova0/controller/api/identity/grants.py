"""Giving and taking roles: of a user or a group, on a project, a domain or the system, or inherited by all below."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api.identity import access, roles
from nova0.controller.api.identity.listing import collection
from nova0.controller.api.identity.rows import missing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import AssignmentRow, DomainRow, GroupRow, ProjectRow, RoleRow, UserRow

TABLES: dict[str, Any] = {"user": UserRow, "group": GroupRow, "project": ProjectRow, "domain": DomainRow}


def path_of(row: AssignmentRow) -> str:
    """Below the API's prefix; without a role, that of the list."""
    target = "system" if row.target_type == "system" else f"{row.target_type}s/{row.target_id}"
    path = f"/{target}/{row.actor_type}s/{row.actor_id}/roles" + (f"/{row.role_id}" if row.role_id else "")
    return f"/OS-INHERIT{path}/inherited_to_projects" if row.inherited else path


def _routes(method: str, role_id: str, **how: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """One for each kind of actor and of target."""

    def mark(function: Callable[..., Any]) -> Callable[..., Any]:
        for actor in ("user", "group"):
            for target, inherited in (("system", 0), ("project", 0), ("domain", 0), ("project", 1), ("domain", 1)):
                row = AssignmentRow(target_type=target, target_id="<target_id>", actor_type=actor, inherited=inherited)
                row.actor_id, row.role_id = f"<{actor}_id>", role_id
                route(method, path_of(row), **how)(function)
        return function

    return mark


def _asked(request: Request, action: str, needs: str, ids: dict[str, str]) -> dict[str, Any]:
    """Inside a store closure: the columns of what the path names. `needs`: reader or manager. ApiError 403, 404."""
    target_type = request.path.removeprefix("/OS-INHERIT").split("/")[1].removesuffix("s")
    actor_type, inherited = "user" if "user_id" in ids else "group", request.path.startswith("/OS-INHERIT")
    actor_id, target_id, role_id = ids[f"{actor_type}_id"], ids.get("target_id", "all"), ids.get("role_id")
    actor, role = TABLES[actor_type].one("id", actor_id), RoleRow.one("id", role_id or "")
    target = TABLES[target_type].one("id", target_id) if target_type in TABLES else None
    domain_id = getattr(target, "domain_id", target_id) if target else None
    if not access.reaches(request, None, needs):
        is_own_project = target_id == request.context.project_id and not inherited and access.manages_project(request)
        if (
            not (is_own_project or access.reaches(request, domain_id, needs))
            or not actor
            or actor.domain_id != domain_id
        ):
            access.refuse(action)
        if needs == "manager":
            access.not_delegated(request, action)
        if needs == "manager" and not access.is_of_managers(role):
            access.refuse(action, f" A manager can grant and revoke only the roles {', '.join(access.OF_MANAGERS)}.")
    if actor is None:
        missing(actor_type, actor_id)
    if role_id and role is None:
        missing("role", role_id)
    if target is None and target_type in TABLES:
        missing(target_type, target_id)
    on_projects = target_type != "domain" or inherited  # on another domain itself Keystone gives it
    if role and role.domain_id not in ("", domain_id) and on_projects:
        raise errors.Forbidden(
            f"The role {role.name} belongs to domain {role.domain_id} and can be granted only in that domain."
        )
    where = {"target_type": target_type, "target_id": target_id, "inherited": inherited}
    return where | {"actor_type": actor_type, "actor_id": actor_id} | ({"role_id": role_id} if role_id else {})


def _given(columns: dict[str, Any]) -> AssignmentRow:
    row: AssignmentRow | None = AssignmentRow.get_or_none(**columns)
    return row or missing("role assignment with role", "{role_id}, {actor_type}: {actor_id}".format(**columns))


@_routes("GET", "", needs="reader")
def index(request: Request, **ids: str) -> dict[str, Any]:
    def closure() -> list[RoleRow]:
        held = AssignmentRow.select(AssignmentRow.role_id).filter(**_asked(request, "list_grants", "reader", ids))
        return list(RoleRow.select().where(RoleRow.id.in_(held)).order_by(RoleRow.name))

    return collection(request, "roles", [roles.view(request, row) for row in request.store.read(closure)])


@_routes("GET", "<role_id>", needs="reader", success=204)
def check(request: Request, **ids: str) -> None:
    request.store.read(lambda: _given(_asked(request, "check_grant", "reader", ids)))


@_routes("PUT", "<role_id>", needs="manager", success=204)
def grant(request: Request, **ids: str) -> None:
    def closure() -> None:
        AssignmentRow.insert(**_asked(request, "create_grant", "manager", ids)).on_conflict_ignore().execute()

    request.store.write(closure)


@_routes("DELETE", "<role_id>", needs="manager", success=204)
def revoke(request: Request, **ids: str) -> None:
    request.store.write(lambda: _given(_asked(request, "revoke_grant", "manager", ids)).delete_instance())
