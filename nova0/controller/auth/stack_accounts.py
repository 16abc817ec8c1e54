"""Limits the accounts that Heat creates for stacks. Guests and readers know their secrets.

Functions that read rows must be called inside a transaction.
"""

from __future__ import annotations

import re
import uuid

from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.errors import Forbidden

DOMAIN_ID = "b7a1c3de5f0249c68d41e97a20c6f3b5"
HEAT_USER_ID = uuid.uuid5(uuid.UUID(DOMAIN_ID), "user").hex  # All other users of the domain are stack accounts.
MAX_PER_PROJECT = 500
# Heat's own policy limits what these accounts can read from it.
_CALLS = re.compile(
    r"(GET|HEAD) (/identity/v3/auth/(tokens|catalog)|/nova0/heat/v1/.*)"
    r"|POST /nova0/heat/v1/[^/]+/stacks/[^/]+/[^/]+/resources/[^/]+/signal"
)


def is_stack_account(user_id: str, domain_id: str) -> bool:
    return domain_id == DOMAIN_ID and user_id != HEAT_USER_ID


def check_call(method: str, path: str) -> None:
    """Raise Forbidden unless a stack account needs this call to send a signal or to poll its metadata."""
    if not _CALLS.fullmatch(f"{method} {path}"):
        raise Forbidden("The account of a Heat stack can only send signals and read its metadata.")


def owner_of(stack_project_id: str | None) -> ProjectRow | None:
    """Return the project that owns a stack. Heat begins the name of the accounts' project with that ID."""
    project = ProjectRow.one("id", stack_project_id or "")
    return ProjectRow.one("id", project.name.partition("-")[0]) if project and project.domain_id == DOMAIN_ID else None


def check_limit(stack_project_id: str | None) -> None:
    """Raise Forbidden unless the project that owns a stack can have another account."""
    if (owner := owner_of(stack_project_id)) is None:
        raise Forbidden("The default project of a stack account must be the project of a stack.")
    of_owner = "domain_id = ? AND default_project_id IN (SELECT id FROM project WHERE domain_id = ? AND name LIKE ?)"
    if len(UserRow.where(of_owner, DOMAIN_ID, DOMAIN_ID, f"{owner.id}-%", names=("id",))) >= MAX_PER_PROJECT:
        raise Forbidden(
            f"The stacks of a project can have at most {MAX_PER_PROJECT} accounts. Delete wait condition handles, "
            "scaling policies or software deployments.",
            "OverQuota",
        )
