"""Who may see and change what of identity, beside an administrator, who may all.

A reader of the system sees everything, a reader of a domain what lies in that. A manager of a domain changes that,
too; a manager of a project gives roles on it. No manager gets at more than a manager's roles in its own domain.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NoReturn

from nova0.controller import errors
from nova0.controller.api.identity.rows import Row, found
from nova0.controller.api.request import Request
from nova0.controller.compute.expiry import times as expiry
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, RoleRow, TrustRow
from nova0.controller.identity import assignments

OF_MANAGERS = ("reader", "member", "manager")  # the roles that they give
MOST_IN_DOMAIN = 1000  # users, groups, projects: each
_ASK = " The target has roles that a manager cannot grant: ask an administrator."


def refuse(action: str, why: str = "") -> NoReturn:
    raise errors.Forbidden(f"You are not authorized to perform the requested action: identity:{action}.{why}")


def reaches(request: Request, domain_id: str | None, role: str = "reader") -> bool:
    """Whether the caller is that, or more, of a domain; for None, of all."""
    who = request.who  # its own roles: what policy_file grants within a project gives no roles to anybody
    in_scope = (who.system and role == "reader") or (who.domain is not None and who.domain[0] == domain_id)
    return request.context.is_admin or (role in who.effective_roles and in_scope)


def require(request: Request, action: str, domain_id: str | None, role: str = "reader") -> None:
    """ApiError 403 unless it `reaches`."""
    if not reaches(request, domain_id, role):
        refuse(action)


def listed_domain(request: Request, action: str) -> str | None:
    """The one domain whose things the caller may list; None for all. ApiError 403."""
    if reaches(request, None):
        return None
    own = request.who.domain[0] if request.who.domain else None
    require(request, action, own)
    return own


def own_domain(request: Request) -> str:
    """Where that is made whose domain is not named."""
    return (request.who.domain or request.who.user_domain)[0]


def manages_project(request: Request, domain_id: str | None = None) -> bool:
    """Whether the caller is a manager of the project of its token; and that lies in this domain, if one is named."""
    domain = request.who.project_domain
    return domain is not None and "manager" in request.who.effective_roles and domain_id in (None, domain[0])


def reached(request: Request, action: str, table: type[Row], id: str, role: str = "reader") -> Row:
    """In a closure: the user, group or project, where the caller is `role` of its domain. `action` ends with its kind.
    ApiError 403, also for one that is not there unless the caller sees all; 404."""
    row = table.one("id", id)
    require(request, action, getattr(row, "domain_id", None), role)
    return row or found(table, id, action.rpartition("_")[2])


def only_self(request: Request, user_id: str, action: str) -> None:
    """ApiError 403 unless it is the user, or one who sees all."""
    if user_id != request.context.user_id:
        require(request, action, None)


def not_delegated(request: Request, action: str) -> None:
    """ApiError 403 for a token whose bounds this would be a way around."""
    if request.who.claims.is_delegated:
        refuse(action, " This action is not allowed with a token from an application credential, EC2 key or trust.")


def is_of_managers(role: RoleRow | None) -> bool:
    return role is not None and not role.domain_id and role.name in OF_MANAGERS


def may_change_actor(request: Request, action: str, actor_id: str, *, by_trusts: bool = False) -> None:
    """In a closure: ApiError 403 where a manager would change a user or group that has more than it could give: by a
    new password, or by joining it, it would get at that. `by_trusts`: what it has as a trustee counts, too."""
    if request.context.is_admin:
        return
    trusts = TrustRow.where("trustee_user_id = ? AND (impersonation OR project_id IS NOT NULL)", actor_id)
    trustors = {trust.trustor_user_id for trust in trusts if by_trusts}
    held = (row for one in {actor_id, *trustors} for row in assignments.of_user(one))
    if not _lie_in(held, own_domain(request)):
        refuse(action, _ASK)


def may_shut(request: Request, action: str, project_id: str) -> None:
    """In a closure: ApiError 403 where a manager would take a project from somebody who is more there."""
    held = AssignmentRow.where("target_id = ?", project_id)
    if not request.context.is_admin and not _lie_in(held, own_domain(request)):
        refuse(action, _ASK)


def may_set_expiry(request: Request, kind: str, row: Any, wanted: dict[str, Any]) -> None:
    """ApiError 400, 403 where `wanted` gives that user or project another expiry time than it may."""
    before = row.extra.get(expiry.EXPIRES_AT)
    if wanted.get(expiry.EXPIRES_AT, before) == before:
        return
    if not request.context.is_admin:
        raise errors.Forbidden(f"{kind}: only an administrator can set {expiry.EXPIRES_AT}.")
    expiry.check(kind, wanted)
    if wanted[expiry.EXPIRES_AT] and row.id in (request.context.user_id, request.context.project_id):
        raise errors.BadRequest(
            f"{kind}: {expiry.EXPIRES_AT} would lock you out, because your token belongs to this {kind}."
        )


def room_in_domain(request: Request, table: Any, domain_id: str, what: str) -> None:
    """In a closure: ApiError 403 where a manager has filled its domain."""
    if not request.context.is_admin and table.select().where(table.domain_id == domain_id).count() >= MOST_IN_DOMAIN:
        raise errors.Forbidden(
            f"A manager can create at most {MOST_IN_DOMAIN} {what} in a domain. Ask an administrator to create more."
        )


def _lie_in(held: Iterable[AssignmentRow], domain_id: str) -> bool:
    rows = list(held)
    projects = (ProjectRow.one("id", id) for id in {row.target_id for row in rows} - {domain_id})
    roles = (RoleRow.one("id", id) for id in {row.role_id for row in rows})
    return all(one and one.domain_id == domain_id for one in projects) and all(map(is_of_managers, roles))
