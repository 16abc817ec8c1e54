"""Finds the names by which a policy selects a user. Call these functions inside a transaction.

An ARN has no domain, so several users of a project can have the same name. A shared name never gives access to more
than one account, but it still restricts all of them. The user's ID is always accepted in place of a name.
"""

from __future__ import annotations

from dataclasses import dataclass

from nova0.controller.auth import assignments
from nova0.controller.auth.aws_policy.conditions import Condition
from nova0.controller.auth.aws_policy.requester import user_arn
from nova0.controller.context import RequestContext
from nova0.controller.db.identity_tables import ProjectRow, UserRow

# The list of domains lets the database use the index of the names.
_HAS_NAME = "(policy_name = ? OR (domain_id IN (SELECT id FROM domain) AND name = ? AND policy_name IS NULL))"


@dataclass(frozen=True)
class UserNames:
    project_id: str
    id: str
    own: tuple[str, ...]  # This is the user's name if it identifies the account, and otherwise empty.
    claimed: tuple[str, ...]  # The user has these names, but may share them with others.

    @property
    def arn(self) -> str:
        """Return the ARN that identifies the user."""
        return user_arn(self.project_id, (*self.own, self.id)[0])

    def principals(self, *, allows: bool) -> set[str]:
        """Return the ARNs by which the Principal element of an Allow or a Deny selects the user."""
        return {user_arn(self.project_id, name) for name in (self.id, *(self.own if allows else self.claimed))}

    def meets(self, condition: Condition, *, allows: bool) -> bool:
        """Return whether the user meets a condition on a name, which belongs to an Allow or a Deny."""
        names = self.claimed if allows == condition.is_negated else self.own
        if any(self.id in text for text in condition.texts):  # A pattern for names must not match an ID by chance.
            names += (self.id,)
        values = names if condition.key == "aws:username" else [user_arn(self.project_id, name) for name in names]
        return any(map(condition.matches, values)) != condition.is_negated


def of(context: RequestContext) -> UserNames:
    """Return the names of a project's user. A name that several of its users have belongs to the only local one."""
    user, project = UserRow.one("id", context.user_id), ProjectRow.one("id", context.project_id)
    if user is None or project is None:  # The row was deleted after the request was authenticated.
        return UserNames(context.project_id, context.user_id, (), (context.user_name,))
    name = user.policy_name or user.name
    namesakes = UserRow.where(f"id != ? AND {_HAS_NAME}", user.id, name, name)
    rivals = (one for one in namesakes if user.provider_id or not one.provider_id)
    is_taken = UserRow.one("id", name) or any(assignments.role_ids(one.id, project) for one in rivals)
    claimed = tuple({name, user.name} - {user.id})
    return UserNames(project.id, user.id, () if is_taken else (name,), claimed)
