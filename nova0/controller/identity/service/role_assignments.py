"""Lists role assignments, either as they were granted or as they take effect."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import product
from typing import Any, NamedTuple

from msgspec import Struct

from nova0.controller import errors
from nova0.controller.auth import assignments
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, RoleRow
from nova0.controller.db.sql.pages import all_of
from nova0.controller.identity import access
from nova0.controller.identity.service import grants

MAX_STEPS = 100_000  # Group members times projects times roles can give millions of effective assignments.

Reference = tuple[str, str]  # The kind and the ID of a resource.
Names = dict[Reference, dict[str, Any]]


class Assignment(NamedTuple):
    """A role that an actor has on a target because of the stored `grant`."""

    grant: AssignmentRow
    actor: Reference
    target: Reference
    role_id: str


class Filters(Struct, kw_only=True):
    user_id: str | None = None
    group_id: str | None = None
    role_id: str | None = None
    target_id: str | None = None  # A project, a domain, or "all" for the system.
    include_subtree: bool = False
    inherited_only: bool = False
    effective: bool = False  # Expand groups, inheritance and implied roles.


@service_call("identity GET /role_assignments", needs="reader", resource="role_assignment")
def search(caller: Caller, filters: Filters, *, include_names: bool = False) -> tuple[list[Assignment], Names]:
    """Return the visible assignments that match, and optionally the names of their actors, targets and roles."""

    def closure() -> tuple[list[Assignment], Names]:
        found = list(_matching(caller, filters))
        if not include_names:
            return found, {}
        references = {reference for one in found for reference in (one.actor, one.target, ("role", one.role_id))}
        return found, {reference: _names(*reference) for reference in references}

    return caller.store.read(closure)


def _targets(caller: Caller, filters: Filters) -> set[str] | None:
    """Return the IDs of the requested targets that the caller may see, or None for all targets."""
    top = filters.target_id
    targets = {top, *(assignments.below(top) if filters.include_subtree else ())} if top else None
    if access.manages_project(caller) and not caller.context.is_admin:
        visible = {caller.context.project_id}
    elif own := access.listable_domain(caller, "list_role_assignments"):
        visible = {own, *assignments.below(own)}
    else:
        return targets
    return visible if targets is None else visible & targets


def _matching(caller: Caller, filters: Filters) -> Iterator[Assignment]:
    effective, table, targets = filters.effective, AssignmentRow, _targets(caller, filters)
    user_id, role_id, known = filters.user_id, filters.role_id, assignments.Roles()
    below = cache(assignments.below)
    members = cache(lambda id: [user for (user,) in assignments.members(id).tuples()])
    if effective and user_id:
        rows = assignments.of_user(user_id)
    else:
        conditions = [
            (table.actor_type == kind) & (table.actor_id == id)
            for kind, id in (("user", user_id), ("group", filters.group_id))
            if id
        ]
        if targets is not None and len(targets) == 1:
            project = ProjectRow.one("id", min(targets))
            above = [*assignments.parents(project), project.domain_id] if project else []
            conditions.append(table.target_id.in_([*targets, *above]))
        rows = list(table.select().where(all_of(conditions)).order_by(table.id))
    seen, steps = set(), 0
    for row in rows:
        if filters.inherited_only and not row.inherited:
            continue
        actors, places, role_ids = [(row.actor_type, row.actor_id)], [(row.target_type, row.target_id)], [row.role_id]
        if effective:
            role_ids = [id for id, _ in known.given_by(role_ids)]
            if row.inherited:
                places = [("project", id) for id in below(row.target_id)]
            if row.actor_type == "group":
                actors = [("user", id) for id in ([user_id] if user_id else members(row.actor_id))]
        steps += len(actors) + len(places)
        places = [place for place in places if targets is None or place[1] in targets]
        role_ids = [id for id in role_ids if role_id in (None, id)]
        steps += len(actors) * len(places) * len(role_ids)
        if effective and steps > MAX_STEPS:
            raise errors.BadRequest(
                "effective: there are too many role assignments to list. Filter by user.id or scope.project.id."
            )
        for one in product(actors, places, role_ids):
            if not effective or one not in seen:
                seen.add(one)
                yield Assignment(row, *one)


def _names(kind: str, id: str) -> dict[str, Any]:
    """Return the name of a resource, and its domain if it has one."""
    table: type[RoleRow | ProjectRow] | None = RoleRow if kind == "role" else grants.TABLES.get(kind)
    row = table.one("id", id) if table else None
    if row is None:
        return {}
    domain_id = getattr(row, "domain_id", "")
    return {"name": row.name} | ({"domain": {"id": domain_id} | _names("domain", domain_id)} if domain_id else {})
