"""Manages the stack domain and the accounts in it. Call these functions inside a transaction."""

from __future__ import annotations

import uuid

from nova0.controller.db.identity_tables import AssignmentRow, DomainRow, ProjectRow, RoleRow, TrustRow, UserRow
from nova0.controller.errors import Conflict
from nova0.controller.identity import removal
from nova0.controller.identity.access import STACK_DOMAIN_ID, STACK_USER_ROLE
from nova0.controller.identity.service import domains

NAME = "heat"  # The domain, the service user and its project have this name.
USER_ID, PROJECT_ID, ROLE_ID = (uuid.uuid5(uuid.UUID(STACK_DOMAIN_ID), one).hex for one in ("user", "project", "role"))
_DESCRIPTION = "Managed by `nova0 addon`."


def ensure(password_hash: str | None) -> None:
    """Create or repair the domain, the role and the service user. Raise Conflict if the domain's name is taken."""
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
