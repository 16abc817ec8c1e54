"""Which roles a user has where: its own, its groups', those inherited from above, and all that these imply.

What looks at rows runs inside a closure of the store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.identity_tables import AssignmentRow, MembershipRow, ProjectRow
from nova0.controller.db.sql.connection import DATABASE

IMPLIED = {"admin": ("manager",), "manager": ("member",), "member": ("reader",)}
DEEPEST = 5  # projects in one another
_OF_USER = "(actor_id = ? OR actor_id IN (SELECT group_id FROM group_membership WHERE user_id = ?))"

Role = tuple[str, str]  # id, name


def reached(first: Iterable[str], following: Callable[[str], Iterable[str]]) -> set[str]:
    """These, and all that follow from them in any number of steps."""
    found: set[str] = set()
    waiting = list(first)
    while waiting:
        if (one := waiting.pop()) not in found:
            found.add(one)
            waiting += following(one)
    return found


def implied(names: Iterable[str]) -> set[str]:
    """These roles and all built-in ones that they imply, by name."""
    return reached(names, lambda name: IMPLIED.get(name, ()))


def chosen(held: list[Role], wanted: list[dict[str, str]]) -> list[Role] | None:
    """Those of `held` that are named, by id or name; None where one that is named is not among them."""
    ids = {name: id for id, name in held}
    asked = {role.get("id") or ids.get(role.get("name", "")) for role in wanted}
    return [role for role in held if role[0] in asked] if asked <= set(ids.values()) else None


class Roles:
    """All roles as they are now. `names`: by id, of those that are no domain's. `implies`: in one step, by id."""

    def __init__(self) -> None:
        self.names: Mapping[str, str] = dict(DATABASE.rows("SELECT id, name FROM role WHERE domain_id = ''", ()))
        ids = {name: id for id, name in self.names.items()}
        self.implies = {ids[name]: [ids[one] for one in lower] for name, lower in IMPLIED.items() if name in ids}
        for prior, lower in DATABASE.rows("SELECT prior_id, implied_id FROM role_implication ORDER BY id", ()):
            self.implies.setdefault(prior, []).append(lower)

    def given_by(self, role_ids: Iterable[str]) -> list[Role]:
        """What a token with those shows, by name."""
        found = reached(role_ids, lambda id: self.implies.get(id, ()))
        return sorted(((id, self.names[id]) for id in found if id in self.names), key=lambda role: role[1])


def role_ids(user_id: str, target: ProjectRow | str) -> list[str]:
    """Those of a user or its groups that hold on a project, a domain (by its id) or the system ("all")."""
    own, above = (target, []) if isinstance(target, str) else (target.id, [*parents(target), target.domain_id])
    where = f"{_OF_USER} AND target_id IN {placeholders(1 + len(above))}"
    rows = AssignmentRow.where(where, user_id, user_id, own, *above)
    return [row.role_id for row in rows if row.inherited == (row.target_id != own)]


def of_user(user_id: str) -> list[AssignmentRow]:
    """Its own and those of its groups."""
    return AssignmentRow.where(_OF_USER, user_id, user_id)


def targets(user_id: str, target_type: str) -> set[str]:
    """Ids of all on which a user has a role."""
    rows = of_user(user_id)
    found = {row.target_id for row in rows if row.target_type == target_type and not row.inherited}
    if target_type == "project":
        for target_id in {row.target_id for row in rows if row.inherited}:
            found.update(below(target_id))
    return found


def members(group_id: str) -> Any:
    """A select of their ids."""
    return MembershipRow.select(MembershipRow.user_id).where(MembershipRow.group_id == group_id)


def parents(project: ProjectRow) -> list[str]:
    """Ids of the projects that it lies in, the nearest first."""
    found: list[str] = []
    while project.parent_id and len(found) < DEEPEST:
        found.append(project.parent_id)
        project = ProjectRow.known("id", project.parent_id)
    return found


def below(id: str) -> dict[str, str | None]:
    """All projects in a domain or, at any depth, in a project: each with its parent."""
    tree = """
        WITH RECURSIVE below (id, parent_id) AS (
            SELECT id, parent_id FROM project WHERE domain_id = ? OR parent_id = ?
            UNION SELECT project.id, project.parent_id FROM project JOIN below ON project.parent_id = below.id
        ) SELECT id, parent_id FROM below
    """
    return dict(DATABASE.rows(tree, (id, id)))
