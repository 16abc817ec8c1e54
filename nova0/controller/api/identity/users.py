"""Users and their passwords. A user may look at themselves and change their own password."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api import authentication
from nova0.controller.api.identity import projects
from nova0.controller.api.identity.bodies import parse
from nova0.controller.api.identity.listing import (
    DESCRIPTION,
    REFERENCE,
    collection,
    filters,
    matching,
    page,
)
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.formats import validation as v
from nova0.controller.identity import passwords
from nova0.controller.identity.attributes import format_expiry
from nova0.controller.identity.service import users as service

FILTERS = ("name", "domain_id", "enabled", "password_expires_at")
IS_ENABLED = UserRow.enabled & (UserRow.valid_until.is_null() | (UserRow.valid_until != 0))
_FEDERATION_FILTERS = {"idp_id": "provider_id", "protocol_id": "protocol_id", "unique_id": "subject"}
_SWITCH = {"type": ["boolean", "null"]}
_METHODS = {"type": "array", "maxItems": 16, "items": v.NAME | {"maxLength": 64}}
_OPTIONS = v.obj(
    {
        "ignore_change_password_upon_first_use": _SWITCH,
        "ignore_password_expiry": _SWITCH,
        "ignore_user_inactivity": _SWITCH,  # nobody is disabled for that here
        "ignore_lockout_failure_attempts": _SWITCH,
        "lock_password": _SWITCH,
        "multi_factor_auth_enabled": _SWITCH,
        "multi_factor_auth_rules": {"type": ["array", "null"], "maxItems": 16, "items": _METHODS},
    }
)
_PASSWORD = v.secret({"type": "string", "minLength": 1, "maxLength": passwords.MOST_LENGTH})
_FIELDS = {
    "name": v.NAME | {"pattern": v.VISIBLE},
    "domain_id": REFERENCE,
    "description": DESCRIPTION,
    "email": {"type": ["string", "null"], "maxLength": 255},
    "enabled": {"type": "boolean"},
    "default_project_id": REFERENCE,
    "password": v.secret({"oneOf": [_PASSWORD, {"enum": ["", None]}]}),
    "options": _OPTIONS,
    "federated": v.missing("linking a user to an identity provider", []),
    "password_expires_at": v.or_null(v.TEXT),
}
_CREATE = v.wrapped("user", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("user", _FIELDS, extra=True)
_CHANGE = v.wrapped("user", {"password": _PASSWORD, "original_password": _PASSWORD}, ["password", "original_password"])
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


def view(request: Request, row: UserRow) -> dict[str, Any]:
    shown: dict[str, Any] = {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id,
        "enabled": row.enabled and not row.is_suspended,
        "options": row.options,
        "password_expires_at": format_expiry(row.password_expires_at),
        "links": {"self": f"{request.prefix}/users/{row.id}"},
    }
    for key in ("email", "description", "default_project_id"):
        if getattr(row, key) is not None:
            shown[key] = getattr(row, key)
    return shown | ({"nova0:provider": row.provider_id} if row.provider_id else {})


@route(
    "GET",
    "/users",
    needs="reader",
    query=filters(*FILTERS, "default_project_id", *_FEDERATION_FILTERS),
    returns=_LINKS_RESPONSE,
)
def index(request: Request) -> dict[str, Any]:
    """A project's manager finds one of its domain whose name it knows."""
    given = {
        column: request.query.values.pop(key)[-1] for key, column in _FEDERATION_FILTERS.items() if key in request.query
    }
    users = service.visible(request, request.query.get("name"))
    if given:
        from nova0.controller.federation.tables import AccountRow

        users = users.where(UserRow.id.in_(AccountRow.select(AccountRow.user_id).filter(**given)))
    return page(request, "users", users, view, enabled=IS_ENABLED)


@route("GET", "/users/<user_id>", needs="any", returns={"user": dict})
def show(request: Request, user_id: str) -> dict[str, Any]:
    return {"user": view(request, service.get(request, user_id))}


@route("POST", "/users", needs="manager", success=201, body=_CREATE, returns={"user": dict})
def create(request: Request) -> dict[str, Any]:
    wanted = parse(service.UserAttributes, request.body["user"], "federated")
    return {"user": view(request, service.create(request, wanted))}


@route("PATCH", "/users/<user_id>", needs="manager", body=_UPDATE, returns={"user": dict})
def update(request: Request, user_id: str) -> dict[str, Any]:
    wanted = parse(service.UserAttributes, request.body["user"], "federated")
    return {"user": view(request, service.update(request, user_id, wanted))}


@route("DELETE", "/users/<user_id>", needs="manager", success=204)
def delete(request: Request, user_id: str) -> None:
    service.delete(request, user_id)


@route("POST", "/users/<user_id>/password", needs="public", success=204, body=_CHANGE)
def change_password(request: Request, user_id: str) -> None:
    """The old password is the proof, so no token is asked for. Tokens issued until now are void."""
    new, old = (request.body["user"][key] for key in ("password", "original_password"))
    request.body.clear()  # it may have to wait, and shall hold little
    service.change_password(request, user_id, old=old, new=new, judge=partial(authentication.judged, request))


@route(
    "GET",
    "/users/<user_id>/projects",
    needs="any",
    query=filters("name", "domain_id", "enabled"),
    returns=_LINKS_RESPONSE,
)
def list_projects(request: Request, user_id: str) -> dict[str, Any]:
    rows = service.list_projects(request, user_id)
    return collection(request, "projects", matching(request, [projects.view(request, row) for row in rows]))
