"""Application credentials: a secret of a user for one project, for programs. The secret is shown once."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity.listing import DESCRIPTION, ROLES, collection, filters, matching
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import AccessRuleRow, ApplicationCredentialRow
from nova0.controller.formats import validation as v
from nova0.controller.identity import passwords
from nova0.controller.identity.attributes import format_expiry
from nova0.controller.identity.service import application_credentials as service

_CALL = {
    "service": v.NAME | {"maxLength": 64},
    "method": {"enum": ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"]},
    "path": {"type": "string", "maxLength": 225, "pattern": "/[!-~]*"},
}
_RULE = _CALL | {"id": v.TEXT}
_CREATE = v.wrapped(
    "application_credential",
    {
        "name": v.NAME | {"pattern": v.VISIBLE},
        "description": DESCRIPTION,
        "secret": v.secret({"type": ["string", "null"], "maxLength": passwords.MOST_LENGTH}),
        "expires_at": {"anyOf": [{"enum": ["", None]}, v.TIME]},
        "roles": ROLES | {"type": ["array", "null"]},
        "system": v.missing("application credentials for the system scope", ""),
        "unrestricted": {"type": ["boolean", "null"]},
        "access_rules": {"type": ["array", "null"], "maxItems": 32, "items": v.obj(_RULE, extra=True)},
        "project_id": v.TEXT,
    },
    ["name"],
)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_APPLICATION_CREDENTIAL_RESPONSE = {
    "application_credential": {
        "id": object,
        "name": object,
        "description": object,
        "project_id": object,
        "user_id": object,
        "roles": object,
        "unrestricted": object,
        "expires_at": object,
        "system": object,
        "links": object,
    }
}
_CREATE_RESPONSE = {
    "application_credential": {
        "id": object,
        "name": object,
        "description": object,
        "project_id": object,
        "user_id": object,
        "roles": object,
        "unrestricted": object,
        "expires_at": object,
        "system": object,
        "links": object,
        "secret": object,
    }
}
_ACCESS_RULE_RESPONSE = {
    "access_rule": {"id": object, "service": object, "method": object, "path": object, "links": {"self": str}}
}


def view(request: Request, row: ApplicationCredentialRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "name": row.name,
        "description": row.description,
        "project_id": row.project_id,
        "user_id": row.user_id,
        "roles": row.roles,
        "unrestricted": row.unrestricted,
        "expires_at": format_expiry(row.expires_at),
        "system": None,
        "links": {"self": f"{request.prefix}/users/{row.user_id}/application_credentials/{row.id}"},
    } | ({"access_rules": row.access_rules} if row.access_rules else {})


@route("GET", "/users/<user_id>/application_credentials", needs="any", query=filters("name"), returns=_LINKS_RESPONSE)
def index(request: Request, user_id: str) -> dict[str, Any]:
    rows = service.of_user(request, user_id)
    return collection(request, "application_credentials", matching(request, [view(request, row) for row in rows]))


@route("GET", "/users/<user_id>/application_credentials/<id>", needs="any", returns=_APPLICATION_CREDENTIAL_RESPONSE)
def show(request: Request, user_id: str, id: str) -> dict[str, Any]:
    return {"application_credential": view(request, service.get(request, user_id, id))}


@route(
    "POST", "/users/<user_id>/application_credentials", needs="any", success=201, body=_CREATE, returns=_CREATE_RESPONSE
)
def create(request: Request, user_id: str) -> dict[str, Any]:
    fields = {key: value for key, value in request.body["application_credential"].items() if key != "system"}
    if rules := fields.get("access_rules"):
        fields["access_rules"] = [v.known(rule, _RULE) for rule in rules]
    row, secret = service.create(request, user_id, service.NewCredential(**fields))
    return {"application_credential": view(request, row) | {"secret": secret}}


@route("DELETE", "/users/<user_id>/application_credentials/<id>", needs="any", success=204)
def delete(request: Request, user_id: str, id: str) -> None:
    service.delete(request, user_id, id)


def _linked_rule(request: Request, row: AccessRuleRow) -> dict[str, Any]:
    return service.rule_fields(row) | {"links": {"self": f"{request.prefix}/users/{row.user_id}/access_rules/{row.id}"}}


@route("GET", "/users/<user_id>/access_rules", needs="any", query=filters(*_CALL), returns=_LINKS_RESPONSE)
def list_access_rules(request: Request, user_id: str) -> dict[str, Any]:
    rows = service.list_access_rules(request, user_id)
    return collection(request, "access_rules", matching(request, [_linked_rule(request, row) for row in rows]))


@route("GET", "/users/<user_id>/access_rules/<id>", needs="any", returns=_ACCESS_RULE_RESPONSE)
def show_access_rule(request: Request, user_id: str, id: str) -> dict[str, Any]:
    return {"access_rule": _linked_rule(request, service.get_access_rule(request, user_id, id))}


@route("DELETE", "/users/<user_id>/access_rules/<id>", needs="any", success=204)
def delete_access_rule(request: Request, user_id: str, id: str) -> None:
    service.delete_access_rule(request, user_id, id)
