"""Users and their passwords. A user may look at themselves and change their own password."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import authentication
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes, domains, projects
from nova0.controller.api.identity.listing import (
    DESCRIPTION,
    REFERENCE,
    collection,
    expiry,
    filters,
    matching,
    narrowed,
)
from nova0.controller.api.identity.rows import found, saved
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.identity import login, passwords, removal
from nova0.controller.identity.tokens import void_all

FILTERS = ("name", "domain_id", "enabled", "password_expires_at")
_FEDERATION_FILTERS = ("idp_id", "protocol_id", "unique_id")  # nova0 has no federated users for these to match.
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
_PASSWORD = {"type": "string", "minLength": 1, "maxLength": passwords.MOST_LENGTH}
_FIELDS = {
    "name": v.NAME | {"pattern": v.VISIBLE},
    "domain_id": REFERENCE,
    "description": DESCRIPTION,
    "email": {"type": ["string", "null"], "maxLength": 255},
    "enabled": {"type": "boolean"},
    "default_project_id": REFERENCE,
    "password": {"oneOf": [_PASSWORD, {"enum": ["", None]}]},
    "options": _OPTIONS,
    "federated": v.missing("federated users", []),
    "password_expires_at": v.or_null(v.TEXT),
}
_CREATE = v.wrapped("user", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("user", _FIELDS, extra=True)
_CHANGE = v.wrapped("user", {"password": _PASSWORD, "original_password": _PASSWORD}, ["password", "original_password"])


def view(request: Request, row: UserRow) -> dict[str, Any]:
    shown: dict[str, Any] = {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id,
        "enabled": row.enabled,
        "options": row.options,
        "password_expires_at": expiry(row.password_expires_at),
        "links": {"self": f"{request.prefix}/users/{row.id}"},
    }
    for key in ("email", "description", "default_project_id"):
        if getattr(row, key) is not None:
            shown[key] = getattr(row, key)
    return shown


def get(user_id: str) -> UserRow:
    """Inside a store closure; ApiError 404."""
    return found(UserRow, user_id, "user")


def _seen(request: Request, user_id: str) -> UserRow:
    """Inside a store closure. A project's manager sees those to whom it may give roles."""
    row = UserRow.one("id", user_id)
    if row and (user_id == request.context.user_id or access.manages_project(request, row.domain_id)):
        return row
    return access.reached(request, "get_user", UserRow, user_id)


def _changed(request: Request, action: str, user_id: str) -> UserRow:
    """Inside a store closure: one that the caller may change."""
    row = access.reached(request, action, UserRow, user_id, "manager")
    sets_password = bool(request.body and request.body["user"].get("password"))
    access.may_change_actor(request, action, user_id, by_trusts=sets_password)
    if sets_password and user_id == request.context.user_id and not request.context.is_admin:
        access.refuse(action, " To change your own password, use POST /users/{user_id}/password with the old password.")
    return row


@route("GET", "/users", needs="reader", query=filters(*FILTERS, "default_project_id", *_FEDERATION_FILTERS))
def index(request: Request) -> dict[str, Any]:
    """A project's manager finds one of its domain whose name it knows."""
    domain, asks_for_one = request.who.project_domain, request.query.get("name") and not request.context.is_admin
    if domain and asks_for_one and access.manages_project(request):
        within: str | None = domain[0]
    else:
        within = access.listed_domain(request, "list_users")
    rows = narrowed(request, UserRow, within=within)
    return collection(request, "users", matching(request, [view(request, row) for row in rows]))


@route("GET", "/users/<user_id>", needs="any")
def show(request: Request, user_id: str) -> dict[str, Any]:
    return {"user": view(request, request.store.read(lambda: _seen(request, user_id)))}


@route("POST", "/users", needs="manager", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["user"]
    domain_id = wanted.get("domain_id") or access.own_domain(request)
    access.require(request, "create_user", domain_id, "manager")
    hashed = _hashed(request, wanted)

    def closure() -> UserRow:
        access.room_in_domain(request, UserRow, domains.get(domain_id).id, "users")
        return _saved(request, UserRow(id=uuid.uuid4().hex, domain_id=domain_id), wanted, hashed, new=True)

    return {"user": view(request, request.store.write(closure))}


@route("PATCH", "/users/<user_id>", needs="manager", body=_UPDATE)
def update(request: Request, user_id: str) -> dict[str, Any]:
    wanted = request.body["user"]
    request.store.read(lambda: _changed(request, "update_user", user_id))
    hashed = _hashed(request, wanted)

    def closure() -> UserRow:
        row = _changed(request, "update_user", user_id)
        if wanted.get("domain_id", row.domain_id) != row.domain_id:
            raise errors.BadRequest("domain_id of a user can't be changed.")
        if wanted.get("password") == "":
            raise errors.BadRequest("password cannot be empty. Disable the user instead.")
        if hashed or wanted.get("enabled") is False:
            void_all(row)
        if hashed or wanted.get("enabled"):
            row.failed_log_ins = 0
        return _saved(request, row, wanted, hashed, new=False)

    return {"user": view(request, request.store.write(closure))}


def _hashed(request: Request, wanted: dict[str, Any]) -> str | None:
    """The password of a request that is acceptable."""
    if wanted.get("options") and not request.context.is_admin:
        raise errors.Forbidden(
            "user.options: only an administrator can set user options, because they override security settings."
        )
    if "original_password" in wanted:  # what is no field is kept and shown
        raise errors.BadRequest("user.original_password is valid only in POST /users/{user_id}/password.")
    return passwords.hash_new(wanted["password"]) if wanted.get("password") else None


def _saved(request: Request, row: UserRow, wanted: dict[str, Any], hashed: str | None, new: bool) -> UserRow:
    access.may_set_expiry(request, "user", row, wanted)
    if wanted.get("password_expires_at") not in (None, expiry(row.password_expires_at)):
        raise errors.BadRequest(
            "user.password_expires_at is read-only: it is derived from the option password_expires_days."
        )
    rules = [rule for rule in wanted.get("options", {}).get("multi_factor_auth_rules") or [] if rule]
    if rules and not any(set(rule) <= set(login.METHODS) for rule in rules):
        known = ", ".join(login.METHODS)
        raise errors.BadRequest(
            f"user.options.multi_factor_auth_rules: no rule can be satisfied; the supported methods are {known}."
        )
    for key in ("description", "email", "default_project_id", "name", "enabled"):
        if key in wanted:
            setattr(row, key, wanted[key])
    attributes.take(row, "user", wanted, _FIELDS)
    if hashed:
        passwords.give(row, hashed, by_itself=False)
    return saved(row, "user", row.name, new=new)


@route("DELETE", "/users/<user_id>", needs="manager", success=204)
def delete(request: Request, user_id: str) -> None:
    request.store.write(lambda: removal.user(_changed(request, "delete_user", user_id).id))


@route("POST", "/users/<user_id>/password", needs="public", success=204, body=_CHANGE)
def change_password(request: Request, user_id: str) -> None:
    """The old password is the proof, so no token is asked for. Tokens issued until now are void."""
    new, old = (request.body["user"][key] for key in ("password", "original_password"))
    request.body.clear()  # it may have to wait, and shall hold little
    try:
        proved = authentication.login(request).user_with({"id": user_id, "password": old})
    except login.LoginRefused:
        raise authentication.unauthorized(request.services.public_url) from None
    passwords.may_choose(proved, new)
    hashed = passwords.hash_new(new)

    def closure() -> None:
        user = get(user_id)
        if user.password_hash != proved.password_hash:
            raise authentication.unauthorized(request.services.public_url)
        passwords.give(user, hashed, by_itself=True)
        if not login.rules_of(user):  # else who knows the password could guess passcodes for ever
            user.failed_log_ins = 0
        void_all(user)
        user.save()

    request.store.write(closure)


@route("GET", "/users/<user_id>/projects", needs="any", query=filters("name", "domain_id", "enabled"))
def list_projects(request: Request, user_id: str) -> dict[str, Any]:
    is_own = user_id == request.context.user_id

    def closure() -> list[ProjectRow]:
        if not is_own:
            access.reached(request, "list_projects_for_user", UserRow, user_id)
        return [row for row in projects.with_a_role(user_id) if is_own or access.reaches(request, row.domain_id)]

    rows = request.store.read(closure)
    return collection(request, "projects", matching(request, [projects.view(request, row) for row in rows]))
