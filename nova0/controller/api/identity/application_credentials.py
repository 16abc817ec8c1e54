"""Application credentials: a secret of a user for one project, for programs. The secret is shown once."""

from __future__ import annotations

import secrets
import uuid
from functools import partial
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access
from nova0.controller.api.identity.listing import DESCRIPTION, ROLES, collection, expiry, filters, future, matching
from nova0.controller.api.identity.rows import missing, room_for_one, saved
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import AccessRuleRow, ApplicationCredentialRow
from nova0.controller.identity import passwords
from nova0.controller.identity.assignments import chosen

CREDENTIALS_MOST = 128  # of one user
RULES_MOST = 512
_CALL = {
    "service": v.NAME | {"maxLength": 64},
    "method": {"enum": ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"]},
    "path": {"type": "string", "maxLength": 225, "pattern": "/[!-~]*"},
}
_CREATE = v.wrapped(
    "application_credential",
    {
        "name": v.NAME | {"pattern": v.VISIBLE},
        "description": DESCRIPTION,
        "secret": {"type": ["string", "null"], "maxLength": passwords.MOST_LENGTH},
        "expires_at": {"anyOf": [{"enum": ["", None]}, v.TIME]},
        "roles": ROLES | {"type": ["array", "null"]},
        "system": v.missing("application credentials for the system scope", ""),
        "unrestricted": {"type": ["boolean", "null"]},
        "access_rules": {"type": ["array", "null"], "maxItems": 32, "items": v.obj(_CALL | {"id": v.TEXT})},
        "project_id": v.TEXT,
    },
    ["name"],
)


def view(request: Request, row: ApplicationCredentialRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "name": row.name,
        "description": row.description,
        "project_id": row.project_id,
        "user_id": row.user_id,
        "roles": row.roles,
        "unrestricted": row.unrestricted,
        "expires_at": expiry(row.expires_at),
        "system": None,
        "links": {"self": f"{request.prefix}/users/{row.user_id}/application_credentials/{row.id}"},
    } | ({"access_rules": row.access_rules} if row.access_rules else {})


def _get(user_id: str, id: str) -> ApplicationCredentialRow:
    return ApplicationCredentialRow.get_or_none(id=id, user_id=user_id) or missing("application credential", id)


def _may_change(request: Request, user_id: str, action: str) -> None:
    if user_id != request.context.user_id:
        access.refuse(action)
    credential = request.who.credential
    if credential is None:
        access.not_delegated(request, action)
    elif not credential.unrestricted or credential.access_rules:
        raise errors.Forbidden(
            "This application credential is restricted: it cannot create or delete application credentials."
        )


@route("GET", "/users/<user_id>/application_credentials", needs="any", query=filters("name"))
def index(request: Request, user_id: str) -> dict[str, Any]:
    access.only_self(request, user_id, "list_application_credentials")
    table = ApplicationCredentialRow
    rows = request.store.read(lambda: list(table.select().where(table.user_id == user_id).order_by(table.name)))
    return collection(request, "application_credentials", matching(request, [view(request, row) for row in rows]))


@route("GET", "/users/<user_id>/application_credentials/<id>", needs="any")
def show(request: Request, user_id: str, id: str) -> dict[str, Any]:
    access.only_self(request, user_id, "get_application_credential")
    return {"application_credential": view(request, request.store.read(lambda: _get(user_id, id)))}


@route("POST", "/users/<user_id>/application_credentials", needs="any", success=201, body=_CREATE)
def create(request: Request, user_id: str) -> dict[str, Any]:
    _may_change(request, user_id, "create_application_credential")
    if not request.context.project_id:
        raise errors.BadRequest("Creating an application credential requires a project-scoped token.")
    wanted = request.body["application_credential"]
    if wanted.get("project_id", request.context.project_id) != request.context.project_id:
        raise errors.BadRequest("project_id must match the project of the token that creates the credential.")
    expires_at = future(wanted.get("expires_at"))
    room = partial(room_for_one, ApplicationCredentialRow.user_id, user_id, CREDENTIALS_MOST, "application credentials")
    request.store.read(room)
    secret = wanted.get("secret") or secrets.token_urlsafe(64)
    hashed = passwords.hash_password(secret)

    def closure() -> ApplicationCredentialRow:
        room()
        rules = (_access_rule(user_id, rule) for rule in wanted.get("access_rules") or ())
        row = ApplicationCredentialRow(
            id=uuid.uuid4().hex,
            name=wanted["name"],
            user_id=user_id,
            project_id=request.context.project_id,
            secret_hash=hashed,
            roles=_roles(request, wanted.get("roles")),
            access_rules=list({rule.id: _rule_view(rule) for rule in rules}.values()),
            description=wanted.get("description"),
            unrestricted=bool(wanted.get("unrestricted")),
            expires_at=expires_at,
        )
        return saved(row, "application_credential", row.name, new=True)

    row = request.store.write(closure)
    return {"application_credential": view(request, row) | {"secret": secret}}


def _roles(request: Request, wanted: list[dict[str, str]] | None) -> list[dict[str, Any]]:
    """The roles to give: those asked for, which the token must have, else all of the token's."""
    given = chosen(request.who.roles, wanted) if wanted else request.who.roles
    if given is None:
        raise errors.BadRequest("roles: an application credential cannot have a role that its creator lacks.")
    return [{"id": id, "name": name, "domain_id": None} for id, name in given]


@route("DELETE", "/users/<user_id>/application_credentials/<id>", needs="any", success=204)
def delete(request: Request, user_id: str, id: str) -> None:
    if not request.context.is_admin or request.context.user_id == user_id:
        _may_change(request, user_id, "delete_application_credential")
    request.store.write(lambda: _get(user_id, id).delete_instance())


def _rule_view(row: AccessRuleRow) -> dict[str, Any]:
    return {"id": row.id, "service": row.service, "method": row.method, "path": row.path}


def _linked_rule(request: Request, row: AccessRuleRow) -> dict[str, Any]:
    return _rule_view(row) | {"links": {"self": f"{request.prefix}/users/{row.user_id}/access_rules/{row.id}"}}


def _get_rule(user_id: str, id: str) -> AccessRuleRow:
    return AccessRuleRow.get_or_none(id=id, user_id=user_id) or missing("access rule", id)


def _access_rule(user_id: str, wanted: dict[str, str]) -> AccessRuleRow:
    """In a transaction: the user's with that id, or for that call; made where there is none."""
    if "id" in wanted:
        return _get_rule(user_id, wanted["id"])
    if len(wanted) < len(_CALL):
        raise errors.BadRequest(
            "access_rules: each rule must have service, method and path, or the id of an existing rule."
        )
    if row := AccessRuleRow.get_or_none(user_id=user_id, **wanted):
        return row
    room_for_one(AccessRuleRow.user_id, user_id, RULES_MOST, "access rules")
    return AccessRuleRow.create(id=uuid.uuid4().hex, user_id=user_id, **wanted)


@route("GET", "/users/<user_id>/access_rules", needs="any", query=filters(*_CALL))
def list_access_rules(request: Request, user_id: str) -> dict[str, Any]:
    access.only_self(request, user_id, "list_access_rules")
    rows = request.store.read(lambda: AccessRuleRow.where("user_id = ? ORDER BY service, path, method", user_id))
    return collection(request, "access_rules", matching(request, [_linked_rule(request, row) for row in rows]))


@route("GET", "/users/<user_id>/access_rules/<id>", needs="any")
def show_access_rule(request: Request, user_id: str, id: str) -> dict[str, Any]:
    access.only_self(request, user_id, "get_access_rule")
    return {"access_rule": _linked_rule(request, request.store.read(lambda: _get_rule(user_id, id)))}


@route("DELETE", "/users/<user_id>/access_rules/<id>", needs="any", success=204)
def delete_access_rule(request: Request, user_id: str, id: str) -> None:
    if not request.context.is_admin:
        _may_change(request, user_id, "delete_access_rule")

    def closure() -> None:
        _get_rule(user_id, id).delete_instance()
        for row in ApplicationCredentialRow.where("user_id = ?", user_id):
            if any(rule["id"] == id for rule in row.access_rules):
                raise errors.Forbidden(
                    f"The application credential {row.name} uses this access rule: delete the credential first."
                )

    request.store.write(closure)
