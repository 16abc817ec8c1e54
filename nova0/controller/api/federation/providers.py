"""Manages OIDC providers and LDAP directories alike, and the rules for their groups."""

from __future__ import annotations

import time
from typing import Any

from nova0.controller.api.federation.keystone import PROVIDER_FIELDS
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.auth import expiry
from nova0.controller.db.identity_tables import DomainRow, UserRow
from nova0.controller.federation import checks, providers, rules
from nova0.controller.federation.tables import AccountRow, ProviderRow
from nova0.controller.formats import validation as v
from nova0.controller.identity import class_list

PROVIDER = "/NOVA0-SSO/providers/<provider_id>"
_DURATIONS = {
    "check_interval": {"type": "integer", "minimum": 10, "maximum": 86400},
    "max_session_age": {"type": ["integer", "null"], "minimum": 60, "maximum": 2**31 - 1},
}
_UPDATE = v.wrapped("provider", PROVIDER_FIELDS | _DURATIONS)
_SOURCE = {"provider": v.NAME, "group": v.TITLE}
_RULE = v.wrapped("rule", _SOURCE | {"project_id": v.NAME, "role": v.NAME}, ["group", "project_id"])
_ADMIN_WARNING = (
    "the role admin on any project makes each member of the group an administrator of the whole cloud; "
    "the role manager is limited to the project"
)
_LIMIT = {"type": "integer", "minimum": -1, "maximum": 2**31 - 1}
_CLASS_FIELDS = {
    "role": {"enum": list(class_list.ROLES)},
    "quotas": v.obj(dict.fromkeys(class_list.QUOTAS, _LIMIT)),
    "expires_at": v.or_null(v.TEXT),
    "lifetime": v.or_null(_LIMIT | {"minimum": 1}),
}


def view(request: Request, row: ProviderRow) -> dict[str, Any]:
    """Describe a provider without its secret."""

    def counts() -> dict[str, Any]:
        users = UserRow.select().where(UserRow.provider_id == row.id)
        active = users.where(UserRow.enabled, UserRow.valid_until > time.time())
        no_token = AccountRow.select(AccountRow.user_id).where(
            AccountRow.refresh_token == "", AccountRow.protocol_id != ""
        )
        domain = DomainRow.one("id", row.domain_id)
        return {
            "domain": domain and domain.name,
            "users": users.count(),
            "active_users": active.count(),
            "unchecked_users": active.where(UserRow.id.in_(no_token)).count(),
        }

    names = ("id", "kind", "domain_id", "enabled", "description", "issuer", "settings", "check_interval", "error")
    times = {
        "authorization_ttl": row.authorization_ttl_s // 60,
        "max_session_age": row.max_session_age,
        "checked_at": row.checked_at and expiry.written(row.checked_at),
    }
    return {name: getattr(row, name) for name in names} | times | request.store.read(counts)


@route("GET", "/NOVA0-SSO/providers", returns={"providers": list})
def index(request: Request) -> dict[str, Any]:
    return {"providers": [view(request, row) for row in providers.visible(request)]}


@route("GET", PROVIDER, returns={"provider": dict})
def show(request: Request, provider_id: str) -> dict[str, Any]:
    return {"provider": view(request, providers.get(request, provider_id))}


@route("PATCH", PROVIDER, needs="admin", body=_UPDATE, returns={"provider": dict})
def update(request: Request, provider_id: str) -> dict[str, Any]:
    return {"provider": view(request, providers.update(request, provider_id, **request.body["provider"]))}


@route("DELETE", PROVIDER, needs="admin", success=204)
def delete(request: Request, provider_id: str) -> None:
    providers.delete(request, provider_id)


@route("POST", f"{PROVIDER}/check", needs="admin", returns={"provider": dict})
def check(request: Request, provider_id: str) -> dict[str, Any]:
    """Compare all accounts with the provider now. If that fails, `error` has the cause."""
    return {"provider": view(request, checks.run_now(request, provider_id))}


@route("GET", f"{PROVIDER}/accounts", query={"name": v.TEXT}, returns={"accounts": list})
def list_accounts(request: Request, provider_id: str) -> dict[str, Any]:
    """List the users of a provider with the groups that it reported, and the reason for each suspension."""
    return {"accounts": providers.describe_accounts(request, provider_id, request.query.get("name"))}


@route("GET", "/NOVA0-SSO/rules", returns={"rules": list})
def list_rules(request: Request) -> dict[str, Any]:
    return {"rules": rules.visible(request)}


@route("POST", "/NOVA0-SSO/rules", needs="admin", success=201, body=_RULE, returns={"rule": dict, "warnings": [str]})
def create_rule(request: Request) -> dict[str, Any]:
    """Give a group a role on a project. To delete the rule, revoke the group's role."""
    rule = rules.create(request, **request.body["rule"])
    is_admin = request.store.read(lambda: rules.grants_admin(rule["role_id"]))
    return {"rule": rule, "warnings": [_ADMIN_WARNING] if is_admin else []}


@route("GET", "/NOVA0-SSO/classes", returns={"classes": list})
def list_classes(request: Request) -> dict[str, Any]:
    return {"classes": rules.classes(request)}


@route(
    "PUT",
    "/NOVA0-SSO/classes/<class_name>",
    needs="admin",
    body=v.wrapped("class", _SOURCE | _CLASS_FIELDS),
    returns={"class": dict},
)
def save_class(request: Request, class_name: str) -> dict[str, Any]:
    """Give each member of a group a project at the first sign-in. Omitted fields keep their values."""
    return {"class": rules.save_class(request, class_name, request.body["class"])}


@route("DELETE", "/NOVA0-SSO/classes/<class_name>", needs="admin", success=204)
def delete_class(request: Request, class_name: str) -> None:
    rules.delete_class(request, class_name)
