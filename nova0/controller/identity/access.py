"""The rules for who may read and change identity resources.

An administrator may do everything. A system reader sees everything, and a domain reader sees that domain. A domain
manager can also change the domain's resources, and a project manager can grant roles on that project. A manager can
never obtain more than the manager role, or a role in another domain.

Functions that read rows must be called inside a transaction.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NoReturn

from nova0.controller import errors
from nova0.controller.auth import assignments, expiry, stack_accounts
from nova0.controller.caller import Caller
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, RoleRow, TrustRow
from nova0.controller.identity.rows import Row, get_row

MANAGER_GRANTABLE_ROLES = ("reader", "member", "manager")
MAX_PER_DOMAIN = 1000  # The limit for managers. It applies separately to users, groups and projects.
# Heat manages this domain. Its manager can also grant this role and set user options. Its limits apply to each project.
STACK_DOMAIN_ID, STACK_USER_ROLE = stack_accounts.DOMAIN_ID, "heat_stack_user"
_ASK_ADMINISTRATOR = " The target has roles that a manager cannot grant: ask an administrator."


def unauthorized(
    public_url: str, message: str = "The request you have made requires authentication."
) -> errors.ApiError:
    return errors.ApiError(401, message, headers={"WWW-Authenticate": f'Keystone uri="{public_url}/identity"'})


def refuse(action: str, why: str = "") -> NoReturn:
    raise errors.Forbidden(f"You are not authorized to perform the requested action: identity:{action}.{why}")


def has_role(caller: Caller, domain_id: str | None, role: str = "reader") -> bool:
    """Return whether the caller has at least `role` on the domain, or on all domains if `domain_id` is None."""
    if caller.context.is_admin:
        return True
    who = caller.who  # Only the token's own roles count, not those that policy_file grants within a project.
    in_scope = (who.system and role == "reader") or (who.domain is not None and who.domain[0] == domain_id)
    return role in who.effective_roles and in_scope


def require(caller: Caller, action: str, domain_id: str | None, role: str = "reader") -> None:
    if not has_role(caller, domain_id, role):
        refuse(action)


def listable_domain(caller: Caller, action: str) -> str | None:
    """Return the only domain whose resources the caller may list, or None for all domains. May raise Forbidden."""
    if has_role(caller, None):
        return None
    own = caller.who.domain[0] if caller.who.domain else None
    require(caller, action, own)
    return own


def listable(caller: Caller, action: str, table: Any) -> Any:
    """Select the users, groups or projects that the caller may list. May raise Forbidden."""
    domain_id = listable_domain(caller, action)
    return table.select() if domain_id is None else table.select().where(table.domain_id == domain_id)


def own_domain(caller: Caller) -> str:
    """Return the domain for new resources that do not specify one."""
    if caller.identity is None and caller.context.is_admin:
        return "default"
    return (caller.who.domain or caller.who.user_domain)[0]


def manages_project(caller: Caller, domain_id: str | None = None) -> bool:
    """Return whether the caller manages its token's project, and that project is in `domain_id` if one is given."""
    domain = caller.identity.project_domain if caller.identity else None
    return domain is not None and "manager" in caller.who.effective_roles and domain_id in (None, domain[0])


def get_authorized(caller: Caller, action: str, table: type[Row], id: str, role: str = "reader") -> Row:
    """Return a user, group or project if the caller has `role` on its domain. `action` ends with the resource kind.

    A missing row raises NotFound only for callers who have the role on all domains. Others get Forbidden.
    """
    row = table.one("id", id)
    require(caller, action, getattr(row, "domain_id", None), role)
    return row or get_row(table, id, action.rpartition("_")[2])


def require_self(caller: Caller, user_id: str, action: str) -> None:
    """Raise Forbidden unless the caller is that user or may read all domains."""
    if user_id != caller.context.user_id:
        require(caller, action, None)


def require_not_delegated(caller: Caller, action: str) -> None:
    """Raise Forbidden for a delegated token, which could use the action to escape its restrictions."""
    if caller.who.claims.is_delegated:
        refuse(action, " This action is not allowed with a token from an application credential, EC2 key or trust.")


def is_manager_grantable(role: RoleRow | None, domain_id: str | None = None) -> bool:
    names = (*MANAGER_GRANTABLE_ROLES, STACK_USER_ROLE) if domain_id == STACK_DOMAIN_ID else MANAGER_GRANTABLE_ROLES
    return role is not None and not role.domain_id and role.name in names


def check_actor_change(caller: Caller, action: str, actor_id: str, *, by_trusts: bool = False) -> None:
    """Raise Forbidden if a manager would change a user or group that has roles which the manager cannot grant.

    Setting the password or joining the group would give the manager those roles. With `by_trusts`, the roles of the
    user's trustors also count.
    """
    if caller.context.is_admin:
        return
    trusts = TrustRow.where("trustee_user_id = ? AND (impersonation OR project_id IS NOT NULL)", actor_id)
    trustors = {trust.trustor_user_id for trust in trusts if by_trusts}
    held = (row for one in {actor_id, *trustors} for row in assignments.of_user(one))
    if not _are_manager_grantable(held, own_domain(caller)):
        refuse(action, _ASK_ADMINISTRATOR)


def check_project_shutdown(caller: Caller, action: str, project_id: str) -> None:
    """Raise Forbidden if a manager would disable, rename or delete a project on which someone has a higher role."""
    held = AssignmentRow.where("target_id = ?", project_id)
    if not caller.context.is_admin and not _are_manager_grantable(held, own_domain(caller)):
        refuse(action, _ASK_ADMINISTRATOR)


def check_expiry_change(caller: Caller, kind: str, row: Any, wanted: dict[str, Any]) -> None:
    """Check a change to the expiry time in `wanted`, the custom attributes of a user or project."""
    before = row.extra.get(expiry.EXPIRES_AT)
    if wanted.get(expiry.EXPIRES_AT, before) == before:
        return
    if not caller.context.is_admin:
        raise errors.Forbidden(f"{kind}: only an administrator can set {expiry.EXPIRES_AT}.")
    expiry.check(kind, wanted)
    if wanted[expiry.EXPIRES_AT] and row.id in (caller.context.user_id, caller.context.project_id):
        raise errors.BadRequest(
            f"{kind}: {expiry.EXPIRES_AT} would lock you out, because your token belongs to this {kind}."
        )


def check_domain_limit(caller: Caller, table: Any, domain_id: str, what: str) -> None:
    is_exempt = caller.context.is_admin or domain_id == STACK_DOMAIN_ID
    if not is_exempt and table.select().where(table.domain_id == domain_id).count() >= MAX_PER_DOMAIN:
        raise errors.Forbidden(
            f"A manager can create at most {MAX_PER_DOMAIN} {what} in a domain. Ask an administrator to create more.",
            "OverQuota",
        )


def _are_manager_grantable(held: Iterable[AssignmentRow], domain_id: str) -> bool:
    rows = list(held)
    projects = (ProjectRow.one("id", id) for id in {row.target_id for row in rows} - {domain_id})
    roles = (RoleRow.one("id", id) for id in {row.role_id for row in rows})
    return all(one and one.domain_id == domain_id for one in projects) and all(
        is_manager_grantable(one, domain_id) for one in roles
    )
