"""Who has which role where: as it was given, or in effect (for each member of a group, project below, implied role)."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.identity.listing import TEXT, collection, flag
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.identity.service import grants
from nova0.controller.identity.service import role_assignments as service
from nova0.system import cooperative

_INHERITED = "OS-INHERIT:inherited_to"
_FILTERS = ("user.id", "group.id", "role.id", "scope.project.id", "scope.domain.id", "scope.system")
_WORDS = ("effective", "include_names", "include_subtree", f"scope.{_INHERITED}")
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


@route(
    "GET",
    "/role_assignments",
    needs="reader",
    query={name: TEXT for name in _FILTERS + _WORDS},
    returns=_LINKS_RESPONSE,
)
def index(request: Request) -> dict[str, Any]:
    query, effective = request.query, flag(request, "effective")
    if query.get("group.id") and (query.get("user.id") or effective):
        raise errors.BadRequest("group.id cannot be combined with user.id or effective.")
    if sum(bool(query.get(f"scope.{key}")) for key in ("project.id", "domain.id", "system")) > 1:
        raise errors.BadRequest("scope: specify only one of project, domain and system.")
    if flag(request, "include_subtree") and not query.get("scope.project.id"):
        raise errors.BadRequest("include_subtree needs scope.project.id.")
    system = "all" if query.get("scope.system") else None
    filters = service.Filters(
        user_id=query.get("user.id"),
        group_id=query.get("group.id"),
        role_id=query.get("role.id"),
        target_id=query.get("scope.project.id") or query.get("scope.domain.id") or system,
        include_subtree=flag(request, "include_subtree"),
        inherited_only=f"scope.{_INHERITED}" in query,
        effective=effective,
    )
    found, names = service.search(request, filters, include_names=flag(request, "include_names"))
    return collection(
        request, "role_assignments", list(cooperative.each(lambda one: _view(request, one, names), found))
    )


def _view(request: Request, found: service.Assignment, names: service.Names) -> dict[str, Any]:
    row, actor, target, role_id = found

    def shown(kind: str, id: str) -> dict[str, Any]:
        return {kind: {"all": True} if kind == "system" else {"id": id} | names.get((kind, id), {})}

    links = {"assignment": request.prefix + grants.path_of(row, row.role_id)}
    if actor[0] != row.actor_type:
        links["membership"] = f"{request.prefix}/groups/{row.actor_id}/users/{actor[1]}"
    if role_id != row.role_id:
        links["prior_role"] = f"{request.prefix}/roles/{row.role_id}"
    scope = shown(*target) | ({_INHERITED: "projects"} if row.inherited else {})
    return {"scope": scope, **shown(*actor), **shown("role", role_id), "links": links}
