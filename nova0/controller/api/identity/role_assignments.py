"""Who has which role where: as it was given, or in effect (for each member of a group, project below, implied role)."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import product
from typing import Any

from nova0.controller import errors
from nova0.controller.api.identity import access, grants
from nova0.controller.api.identity.listing import TEXT, collection, flag
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, RoleRow
from nova0.controller.db.sql.pages import all_of
from nova0.controller.identity import assignments
from nova0.system import cooperative

MOST_STEPS = 100_000  # groups times projects times roles: in effect they may be millions
_INHERITED = "OS-INHERIT:inherited_to"
_FILTERS = ("user.id", "group.id", "role.id", "scope.project.id", "scope.domain.id", "scope.system")
_WORDS = ("effective", "include_names", "include_subtree", f"scope.{_INHERITED}")

Named = tuple[str, str]  # kind, id
Found = tuple[AssignmentRow, Named, Named, str]  # what was given; and by that an actor has on a target a role


@route("GET", "/role_assignments", needs="reader", query={name: TEXT for name in _FILTERS + _WORDS})
def index(request: Request) -> dict[str, Any]:
    query, effective = request.query, flag(request, "effective")
    if query.get("group.id") and (query.get("user.id") or effective):
        raise errors.BadRequest("group.id cannot be combined with user.id or effective.")
    if sum(bool(query.get(f"scope.{key}")) for key in ("project.id", "domain.id", "system")) > 1:
        raise errors.BadRequest("scope: specify only one of project, domain and system.")
    if flag(request, "include_subtree") and not query.get("scope.project.id"):
        raise errors.BadRequest("include_subtree needs scope.project.id.")

    def closure() -> tuple[list[Found], dict[Named, dict[str, Any]]]:
        found = list(_found(request, effective))
        if not flag(request, "include_names"):
            return found, {}
        return found, {
            one: _names(*one) for one in {one for _, *both, role in found for one in (*both, ("role", role))}
        }

    found, names = request.store.read(closure)
    return collection(
        request, "role_assignments", list(cooperative.each(lambda one: _view(request, one, names), found))
    )


def _targets(request: Request) -> set[str] | None:
    """Inside a store closure: the ids of those that are asked for, and that the caller may see; None for all."""
    query = request.query
    asked = (
        query.get("scope.project.id") or query.get("scope.domain.id") or ("all" if query.get("scope.system") else "")
    )
    targets = {asked, *(assignments.below(asked) if flag(request, "include_subtree") else ())} if asked else None
    if access.manages_project(request) and not request.context.is_admin:
        visible = {request.context.project_id}
    elif own := access.listed_domain(request, "list_role_assignments"):
        visible = {own, *assignments.below(own)}
    else:
        return targets
    return visible if targets is None else visible & targets


def _found(request: Request, effective: bool) -> Iterator[Found]:
    """Inside a store closure."""
    query, table, targets = request.query, AssignmentRow, _targets(request)
    user_id, role_id, known = query.get("user.id"), query.get("role.id"), assignments.Roles()
    below = cache(assignments.below)
    members = cache(lambda id: [user for (user,) in assignments.members(id).tuples()])
    if effective and user_id:
        rows = assignments.of_user(user_id)
    else:
        conditions = [(table.actor_type == kind) & (table.actor_id == id) for kind in ("user", "group")
                      if (id := query.get(f"{kind}.id"))]  # fmt: skip
        if targets is not None and len(targets) == 1:
            project = ProjectRow.one("id", min(targets))
            above = [*assignments.parents(project), project.domain_id] if project else []
            conditions.append(table.target_id.in_([*targets, *above]))
        rows = list(table.select().where(all_of(conditions)).order_by(table.id))
    seen, steps = set(), 0
    for row in rows:
        if f"scope.{_INHERITED}" in query and not row.inherited:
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
        if effective and steps > MOST_STEPS:
            raise errors.BadRequest(
                "effective: there are too many role assignments to list. Filter by user.id or scope.project.id."
            )
        for one in product(actors, places, role_ids):
            if not effective or one not in seen:
                seen.add(one)
                yield row, *one


def _names(kind: str, id: str) -> dict[str, Any]:
    """Inside a store closure: its name, and its domain where it has one."""
    table: type[RoleRow | ProjectRow] | None = RoleRow if kind == "role" else grants.TABLES.get(kind)
    row = table.one("id", id) if table else None
    if row is None:
        return {}
    domain_id = getattr(row, "domain_id", "")
    return {"name": row.name} | ({"domain": {"id": domain_id} | _names("domain", domain_id)} if domain_id else {})


def _view(request: Request, found: Found, names: dict[Named, dict[str, Any]]) -> dict[str, Any]:
    row, actor, target, role_id = found

    def shown(kind: str, id: str) -> dict[str, Any]:
        return {kind: {"all": True} if kind == "system" else {"id": id} | names.get((kind, id), {})}

    links = {"assignment": request.prefix + grants.path_of(row)}
    if actor[0] != row.actor_type:
        links["membership"] = f"{request.prefix}/groups/{row.actor_id}/users/{actor[1]}"
    if role_id != row.role_id:
        links["prior_role"] = f"{request.prefix}/roles/{row.role_id}"
    scope = shown(*target) | ({_INHERITED: "projects"} if row.inherited else {})
    return {"scope": scope, **shown(*actor), **shown("role", role_id), "links": links}
