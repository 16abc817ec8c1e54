"""Groups of users: a member has the roles of its groups."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity import users
from nova0.controller.api.identity.bodies import parse
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, filters, page
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import GroupRow
from nova0.controller.formats import validation as v
from nova0.controller.identity.service import groups as service

_FIELDS = {"name": v.NAME | {"maxLength": 64, "pattern": v.VISIBLE}, "description": DESCRIPTION, "domain_id": REFERENCE}
_CREATE = v.wrapped("group", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("group", _FIELDS, extra=True)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_GROUP_RESPONSE = {
    "group": {"id": object, "name": object, "domain_id": object, "description": object, "links": {"self": str}}
}


def view(request: Request, row: GroupRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id,
        "description": row.description,
        "links": {"self": f"{request.prefix}/groups/{row.id}"},
    }


@route("GET", "/groups", needs="reader", query=filters("name", "domain_id"), returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    return page(request, "groups", service.visible(request), view)


@route("GET", "/groups/<group_id>", needs="reader", returns=_GROUP_RESPONSE)
def show(request: Request, group_id: str) -> dict[str, Any]:
    return {"group": view(request, service.get(request, group_id))}


@route("POST", "/groups", needs="manager", success=201, body=_CREATE, returns=_GROUP_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    wanted = parse(service.GroupAttributes, request.body["group"])
    return {"group": view(request, service.create(request, wanted))}


@route("PATCH", "/groups/<group_id>", needs="manager", body=_UPDATE, returns=_GROUP_RESPONSE)
def update(request: Request, group_id: str) -> dict[str, Any]:
    wanted = parse(service.GroupAttributes, request.body["group"])
    return {"group": view(request, service.update(request, group_id, wanted))}


@route("DELETE", "/groups/<group_id>", needs="manager", success=204)
def delete(request: Request, group_id: str) -> None:
    service.delete(request, group_id)


@route("GET", "/groups/<group_id>/users", needs="reader", query=filters(*users.FILTERS), returns=_LINKS_RESPONSE)
def list_members(request: Request, group_id: str) -> dict[str, Any]:
    return page(request, "users", service.visible_members(request, group_id), users.view, enabled=users.IS_ENABLED)


@route("GET", "/users/<user_id>/groups", needs="any", query=filters("name", "domain_id"), returns=_LINKS_RESPONSE)
def list_of_user(request: Request, user_id: str) -> dict[str, Any]:
    return page(request, "groups", service.visible_of_user(request, user_id), view)


@route("PUT", "/groups/<group_id>/users/<user_id>", needs="manager", success=204)
def add_member(request: Request, group_id: str, user_id: str) -> None:
    service.add_member(request, group_id, user_id)


@route("GET", "/groups/<group_id>/users/<user_id>", needs="reader", success=204)
def check_member(request: Request, group_id: str, user_id: str) -> None:
    service.check_member(request, group_id, user_id)


@route("DELETE", "/groups/<group_id>/users/<user_id>", needs="manager", success=204)
def remove_member(request: Request, group_id: str, user_id: str) -> None:
    service.remove_member(request, group_id, user_id)
