"""Groups of users: a member has the roles of its groups."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes, domains, users
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, collection, filters, matching, narrowed
from nova0.controller.api.identity.rows import saved
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import GroupRow, MembershipRow, UserRow
from nova0.controller.identity import assignments, removal

_FIELDS = {"name": v.NAME | {"maxLength": 64, "pattern": v.VISIBLE}, "description": DESCRIPTION, "domain_id": REFERENCE}
_CREATE = v.wrapped("group", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("group", _FIELDS, extra=True)


def view(request: Request, row: GroupRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id,
        "description": row.description,
        "links": {"self": f"{request.prefix}/groups/{row.id}"},
    }


def _changed(request: Request, action: str, group_id: str) -> GroupRow:
    row = access.reached(request, action, GroupRow, group_id, "manager")
    access.may_change_actor(request, action, group_id)
    return row


def _saved(row: GroupRow, wanted: dict[str, Any], new: bool) -> GroupRow:
    if (wanted.get("domain_id") or row.domain_id) != row.domain_id:
        raise errors.BadRequest("domain_id of a group can't be changed.")
    row.name, row.description = wanted.get("name", row.name), wanted.get("description", row.description) or ""
    attributes.take(row, "group", wanted, _FIELDS)
    return saved(row, "group", row.name, new=new)


@route("GET", "/groups", needs="reader", query=filters("name", "domain_id"))
def index(request: Request) -> dict[str, Any]:
    rows = narrowed(request, GroupRow, within=access.listed_domain(request, "list_groups"))
    return collection(request, "groups", matching(request, [view(request, row) for row in rows]))


@route("GET", "/groups/<group_id>", needs="reader")
def show(request: Request, group_id: str) -> dict[str, Any]:
    return {
        "group": view(request, request.store.read(lambda: access.reached(request, "get_group", GroupRow, group_id)))
    }


@route("POST", "/groups", needs="manager", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["group"]
    domain_id = wanted.get("domain_id") or access.own_domain(request)
    access.require(request, "create_group", domain_id, "manager")

    def closure() -> GroupRow:
        access.room_in_domain(request, GroupRow, domains.get(domain_id).id, "groups")
        return _saved(GroupRow(id=uuid.uuid4().hex, domain_id=domain_id), wanted, True)

    return {"group": view(request, request.store.write(closure))}


@route("PATCH", "/groups/<group_id>", needs="manager", body=_UPDATE)
def update(request: Request, group_id: str) -> dict[str, Any]:
    row = request.store.write(lambda: _saved(_changed(request, "update_group", group_id), request.body["group"], False))
    return {"group": view(request, row)}


@route("DELETE", "/groups/<group_id>", needs="manager", success=204)
def delete(request: Request, group_id: str) -> None:
    request.store.write(lambda: removal.group(_changed(request, "delete_group", group_id).id))


@route("GET", "/groups/<group_id>/users", needs="reader", query=filters(*users.FILTERS))
def list_members(request: Request, group_id: str) -> dict[str, Any]:
    request.store.read(lambda: access.reached(request, "list_users_in_group", GroupRow, group_id))
    within = access.listed_domain(request, "list_users_in_group")
    rows = narrowed(request, UserRow, UserRow.id.in_(assignments.members(group_id)), within=within)
    return collection(request, "users", matching(request, [users.view(request, row) for row in rows]))


@route("GET", "/users/<user_id>/groups", needs="any", query=filters("name", "domain_id"))
def list_of_user(request: Request, user_id: str) -> dict[str, Any]:
    within = None
    if user_id != request.context.user_id:
        request.store.read(lambda: access.reached(request, "list_groups_for_user", UserRow, user_id))
        within = access.listed_domain(request, "list_groups_for_user")
    joined = MembershipRow.select(MembershipRow.group_id).where(MembershipRow.user_id == user_id)
    rows = narrowed(request, GroupRow, GroupRow.id.in_(joined), within=within)
    return collection(request, "groups", matching(request, [view(request, row) for row in rows]))


@route("PUT", "/groups/<group_id>/users/<user_id>", needs="manager", success=204)
def add_member(request: Request, group_id: str, user_id: str) -> None:
    def closure() -> None:
        _changed(request, "add_user_to_group", group_id)
        access.reached(request, "get_user", UserRow, user_id, "manager")
        MembershipRow.insert(group_id=group_id, user_id=user_id).on_conflict_ignore().execute()

    request.store.write(closure)


def _membership(group: GroupRow, user_id: str) -> MembershipRow:
    row: MembershipRow | None = MembershipRow.get_or_none(group_id=group.id, user_id=user_id)
    if row is None:
        raise errors.NotFound(f"User '{user_id}' not found in group '{group.id}'")
    return row


@route("GET", "/groups/<group_id>/users/<user_id>", needs="reader", success=204)
def check_member(request: Request, group_id: str, user_id: str) -> None:
    request.store.read(lambda: _membership(access.reached(request, "check_user_in_group", GroupRow, group_id), user_id))


@route("DELETE", "/groups/<group_id>/users/<user_id>", needs="manager", success=204)
def remove_member(request: Request, group_id: str, user_id: str) -> None:
    action = "remove_user_from_group"
    request.store.write(lambda: _membership(_changed(request, action, group_id), user_id).delete_instance())
