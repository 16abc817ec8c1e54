"""Manages the stack domain and the accounts in it. Call these functions inside a transaction."""

from __future__ import annotations

import uuid

from nova0.controller.auth import assignments, stack_accounts
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.db.identity_tables import (
    AccessRuleRow,
    ApplicationCredentialRow,
    AssignmentRow,
    CredentialRow,
    DomainRow,
    ProjectRow,
    RoleRow,
    TrustRow,
    UserRow,
)
from nova0.controller.errors import Conflict
from nova0.controller.identity import removal
from nova0.controller.identity.access import STACK_DOMAIN_ID, STACK_USER_ROLE
from nova0.controller.identity.service import domains

NAME = "heat"  # The domain, the service user and its project have this name.
USER_ID = stack_accounts.HEAT_USER_ID
PROJECT_ID, ROLE_ID = (uuid.uuid5(uuid.UUID(STACK_DOMAIN_ID), one).hex for one in ("project", "role"))
DELEGATED_ROLE = "member"  # Every member can change a stack and signal it, so its trust must have no other role.
_DESCRIPTION = "Managed by `nova0 addon`."


def ensure(password_hash: str | None) -> None:
    """Create or repair the domain, the role, the accounts and the trusts. Raise Conflict if the name is taken."""
    if DomainRow.where("name = ? AND id != ?", NAME, STACK_DOMAIN_ID):
        raise Conflict(f"Another domain has the name {NAME}: rename it first.")
    common = {"name": NAME, "description": _DESCRIPTION, "enabled": True}
    DomainRow.put(id=STACK_DOMAIN_ID, **common)
    ProjectRow.put(id=PROJECT_ID, domain_id=STACK_DOMAIN_ID, **common)
    options = {"ignore_lockout_failure_attempts": True}  # Otherwise anybody could lock Heat out.
    login = {"password_hash": password_hash, "token_series": uuid.uuid4().hex}  # Earlier tokens become invalid.
    UserRow.put(id=USER_ID, domain_id=STACK_DOMAIN_ID, options=options, **login, **common)
    if not RoleRow.where("name = ? AND domain_id = ''", STACK_USER_ROLE):
        RoleRow.put(id=ROLE_ID, name=STACK_USER_ROLE, description=_DESCRIPTION)
    for kind, id, role in (("project", PROJECT_ID, "service"), ("domain", STACK_DOMAIN_ID, "manager")):
        grant = {"target_type": kind, "target_id": id, "role_id": RoleRow.get(name=role, domain_id="").id}
        AssignmentRow.insert(actor_id=USER_ID, **grant).on_conflict_ignore().execute()
    _limit_trusts()
    _delete_credentials()


def _limit_trusts() -> None:
    """Remove the other roles from Heat's trusts. Release 0.3.0 delegated all roles of a stack's creator."""
    roles = assignments.Roles()
    allowed = roles.given_by([RoleRow.get(name=DELEGATED_ROLE, domain_id="").id])
    for trust in TrustRow.where("trustee_user_id = ?", USER_ID, names=("id", "role_ids")):
        if not dict(allowed).keys() >= set(trust.role_ids):
            kept = [role[0] for role in roles.given_by(trust.role_ids) if role in allowed]
            TrustRow.change({"id": trust.id}, role_ids=kept)


def _delete_credentials() -> None:
    """Delete the credentials that release 0.3.0 let the accounts of stacks create."""
    users = UserRow.select(UserRow.id).where(UserRow.domain_id == STACK_DOMAIN_ID)
    tables = (ApplicationCredentialRow, AccessRuleRow, CredentialRow, KeypairRow)
    for column in (*(table.user_id for table in tables), TrustRow.trustor_user_id):
        column.model.delete().where(column.in_(users)).execute()


def remove() -> None:
    """Delete the domain with its accounts and trusts, and the role if the add-on has created it."""
    if domain := DomainRow.one("id", STACK_DOMAIN_ID):
        domain.enabled = False
        domains.remove(domain)
    removal.role(ROLE_ID)


def release_project(project_id: str) -> None:
    """Delete the trusts, projects and users that Heat has created for a project's stacks."""
    TrustRow.delete().where(TrustRow.trustee_user_id == USER_ID, TrustRow.project_id == project_id).execute()
    for project in ProjectRow.where("domain_id = ? AND name LIKE ?", STACK_DOMAIN_ID, f"{project_id}-%"):
        for user in UserRow.where("domain_id = ? AND default_project_id = ?", STACK_DOMAIN_ID, project.id):
            removal.user(user.id)
        domains.remove_project(project)
