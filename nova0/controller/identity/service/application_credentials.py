"""Application credentials, which give a program a user's roles on one project, and their access rules."""

from __future__ import annotations

import secrets
import uuid
from functools import partial
from typing import Any

from msgspec import UNSET, Struct, UnsetType

from nova0.controller import errors
from nova0.controller.auth.assignments import chosen
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import AccessRuleRow, ApplicationCredentialRow
from nova0.controller.identity import access, attributes, passwords
from nova0.controller.identity.attributes import or_default
from nova0.controller.identity.rows import check_user_limit, commit, not_found, save_unique

MAX_PER_USER = 128
MAX_RULES_PER_USER = 512


class NewCredential(Struct, kw_only=True):
    name: str
    description: str | None = None
    secret: str | None = None  # The default is a random secret.
    expires_at: str | None = None  # ISO 8601
    roles: list[dict[str, str]] | None = None  # Each role has an "id" or a "name".
    unrestricted: bool | None = None
    access_rules: list[dict[str, str]] | None = None  # Each rule has an "id", or a "service", "method" and "path".
    project_id: str | UnsetType = UNSET


@service_call("identity GET /users/{id}/application_credentials", needs="any", resource="application_credential")
def of_user(caller: Caller, user_id: str) -> list[ApplicationCredentialRow]:
    access.require_self(caller, user_id, "list_application_credentials")
    table = ApplicationCredentialRow
    return caller.store.read(lambda: list(table.select().where(table.user_id == user_id).order_by(table.name)))


@service_call("identity GET /users/{id}/application_credentials/{id}", needs="any", resource="application_credential")
def get(caller: Caller, user_id: str, id: str) -> ApplicationCredentialRow:
    access.require_self(caller, user_id, "get_application_credential")
    return caller.store.read(lambda: _get(user_id, id))


@service_call("identity POST /users/{id}/application_credentials", needs="any", resource="application_credential")
def create(caller: Caller, user_id: str, wanted: NewCredential) -> tuple[ApplicationCredentialRow, str]:
    """Create a credential and return it with its secret, which cannot be read again."""
    _require_owner(caller, user_id, "create_application_credential")
    if not caller.context.project_id:
        raise errors.BadRequest("Creating an application credential requires a project-scoped token.")
    if or_default(wanted.project_id, caller.context.project_id) != caller.context.project_id:
        raise errors.BadRequest("project_id must match the project of the token that creates the credential.")
    expires_at = attributes.parse_expiry(wanted.expires_at)
    check_limit = partial(
        check_user_limit, ApplicationCredentialRow.user_id, user_id, MAX_PER_USER, "application credentials"
    )
    caller.store.read(check_limit)
    secret = wanted.secret or secrets.token_urlsafe(64)
    hashed = passwords.hash_password(secret)

    def closure() -> ApplicationCredentialRow:
        check_limit()
        rules = (_access_rule(user_id, rule) for rule in wanted.access_rules or ())
        row = ApplicationCredentialRow(
            id=uuid.uuid4().hex,
            name=wanted.name,
            user_id=user_id,
            project_id=caller.context.project_id,
            secret_hash=hashed,
            roles=_roles(caller, wanted.roles),
            access_rules=list({rule.id: rule_fields(rule) for rule in rules}.values()),
            description=wanted.description,
            unrestricted=bool(wanted.unrestricted),
            expires_at=expires_at,
        )
        return save_unique(row, "application_credential", row.name, new=True)

    return commit(caller, closure), secret


@service_call(
    "identity DELETE /users/{id}/application_credentials/{id}", needs="any", resource="application_credential"
)
def delete(caller: Caller, user_id: str, id: str) -> None:
    if not caller.context.is_admin or caller.context.user_id == user_id:
        _require_owner(caller, user_id, "delete_application_credential")
    commit(caller, lambda: _get(user_id, id).delete_instance())


@service_call("identity GET /users/{id}/access_rules", needs="any", resource="access_rule")
def list_access_rules(caller: Caller, user_id: str) -> list[AccessRuleRow]:
    access.require_self(caller, user_id, "list_access_rules")
    return caller.store.read(lambda: AccessRuleRow.where("user_id = ? ORDER BY service, path, method", user_id))


@service_call("identity GET /users/{id}/access_rules/{id}", needs="any", resource="access_rule")
def get_access_rule(caller: Caller, user_id: str, id: str) -> AccessRuleRow:
    access.require_self(caller, user_id, "get_access_rule")
    return caller.store.read(lambda: _get_rule(user_id, id))


@service_call("identity DELETE /users/{id}/access_rules/{id}", needs="any", resource="access_rule")
def delete_access_rule(caller: Caller, user_id: str, id: str) -> None:
    if not caller.context.is_admin:
        _require_owner(caller, user_id, "delete_access_rule")

    def closure() -> None:
        _get_rule(user_id, id).delete_instance()
        for row in ApplicationCredentialRow.where("user_id = ?", user_id):
            if any(rule["id"] == id for rule in row.access_rules):
                raise errors.Forbidden(
                    f"The application credential {row.name} uses this access rule: delete the credential first."
                )

    commit(caller, closure)


def rule_fields(row: AccessRuleRow) -> dict[str, Any]:
    """Return the copy of a rule that is stored with each credential that uses it."""
    return {"id": row.id, "service": row.service, "method": row.method, "path": row.path}


def _get(user_id: str, id: str) -> ApplicationCredentialRow:
    return ApplicationCredentialRow.get_or_none(id=id, user_id=user_id) or not_found("application credential", id)


def _require_owner(caller: Caller, user_id: str, action: str) -> None:
    if user_id != caller.context.user_id:
        access.refuse(action)
    credential = caller.who.credential
    if credential is None:
        access.require_not_delegated(caller, action)
    elif not credential.unrestricted or credential.access_rules:
        raise errors.Forbidden(
            "This application credential is restricted: it cannot create or delete application credentials."
        )


def _roles(caller: Caller, wanted: list[dict[str, str]] | None) -> list[dict[str, Any]]:
    """Return the requested roles, which the caller's token must have, or by default all roles of the token."""
    given = chosen(caller.who.roles, wanted) if wanted else caller.who.roles
    if given is None:
        raise errors.BadRequest("roles: an application credential cannot have a role that its creator lacks.")
    return [{"id": id, "name": name, "domain_id": None} for id, name in given]


def _get_rule(user_id: str, id: str) -> AccessRuleRow:
    return AccessRuleRow.get_or_none(id=id, user_id=user_id) or not_found("access rule", id)


def _access_rule(user_id: str, wanted: dict[str, str]) -> AccessRuleRow:
    """Return the user's rule with the given ID or for the given call. A rule for a new call is created."""
    if "id" in wanted:
        return _get_rule(user_id, wanted["id"])
    if wanted.keys() != {"service", "method", "path"}:
        raise errors.BadRequest(
            "access_rules: each rule must have service, method and path, or the id of an existing rule."
        )
    if row := AccessRuleRow.get_or_none(user_id=user_id, **wanted):
        return row
    check_user_limit(AccessRuleRow.user_id, user_id, MAX_RULES_PER_USER, "access rules")
    return AccessRuleRow.create(id=uuid.uuid4().hex, user_id=user_id, **wanted)
