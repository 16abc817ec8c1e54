"""Creates, changes and removes identity providers. The functions without a caller run inside a transaction."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller.auth import expiry
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import DomainRow, GroupRow, UserRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.federation import accounts, vpn_clients
from nova0.controller.federation.backend import PROTOCOL
from nova0.controller.federation.mapping_rules import ADMIT_EVERYONE
from nova0.controller.federation.tables import (
    LDAP,
    OIDC,
    AccountRow,
    GroupClassRow,
    MappingRow,
    ProtocolRow,
    ProviderRow,
)
from nova0.controller.identity import access, class_list, login, removal
from nova0.controller.identity.credentials import Vault
from nova0.controller.identity.rows import commit, duplicate, not_found
from nova0.controller.identity.service import domains

MAX_PROVIDERS = 100
_CALL = "identity {} /NOVA0-SSO/providers"


@service_call(_CALL.format("GET"), needs="reader", resource="identity_provider")
def visible(caller: Caller) -> list[ProviderRow]:
    access.require(caller, "list_identity_providers", None)
    return caller.store.read(lambda: ProviderRow.where("TRUE ORDER BY id"))


@service_call(_CALL.format("GET") + "/{id}", needs="reader", resource="identity_provider")
def get(caller: Caller, id: str, kind: str = "") -> ProviderRow:
    access.require(caller, "get_identity_provider", None)
    return caller.store.read(lambda: find(id, kind))


@service_call(_CALL.format("GET") + "/{id}/accounts", needs="reader", resource="identity_provider")
def describe_accounts(caller: Caller, id: str, name: str | None = None) -> list[dict[str, Any]]:
    provider = get(caller, id)

    def closure() -> list[dict[str, Any]]:
        groups = {row.id: row.name for row in GroupRow.where("provider_id = ?", id)}
        known = {row.user_id: row for row in AccountRow.where("provider_id = ?", id)}
        return [
            {
                "id": user.id,
                "name": user.name,
                "subject": known[user.id].subject,
                "groups": sorted(groups.get(provider.group_id_of(one), one) for one in known[user.id].groups),
                "valid_until": expiry.written(user.valid_until) if user.valid_until else None,
                "is_checked": provider.kind == LDAP or bool(known[user.id].refresh_token),
                "reason": known[user.id].reason or ("" if user.enabled else "the user is disabled in this cloud"),
            }
            for user in UserRow.where("provider_id = ? AND ? IN ('', name) ORDER BY name", id, name or "")
        ]

    return caller.store.read(closure)


@service_call("identity PUT /OS-FEDERATION/identity_providers/{id}", needs="admin", resource="identity_provider")
def create(caller: Caller, id: str, domain_id: str | None = None, **columns: Any) -> ProviderRow:
    """Register an OIDC provider as Keystone does. Nobody can sign in with it before `configure`."""

    def closure() -> ProviderRow:
        if ProviderRow.one("id", id):
            raise duplicate("identity_provider", id)
        return _change(_insert(id, OIDC, domain_id), columns)

    return commit(caller, closure)


def configure(
    caller: Caller,
    id: str,
    kind: str,
    *,
    issuer: str,
    settings: dict[str, Any],
    secret: str,
    domain_id: str | None = None,
) -> ProviderRow:
    """Create or reconfigure a provider, and enable it. The caller is authorized and has tested the settings.

    `issuer` is the namespace of the subjects, so another value suspends all accounts. Readers see `settings`.
    """
    sealed = secret and Vault(caller.services.state_dir).sealed(secret)

    def closure() -> ProviderRow:
        row = ProviderRow.one("id", id) or _insert(id, kind, domain_id)
        if row.kind != kind or domain_id not in (None, row.domain_id):
            raise Conflict(f"The provider {id} exists with another type or domain. Choose another name.")
        columns = {"issuer": issuer, "settings": settings, "secret": sealed, "enabled": True, "error": ""}
        if row.issuer not in ("", issuer):
            accounts.suspend_all(id, "the provider has another issuer now")
        if kind == OIDC:
            columns["remote_ids"] = sorted({*row.remote_ids} - {row.issuer} | {issuer})
            _ensure_protocol(id)
        return _change(row, columns)

    return commit(caller, closure)


@service_call(_CALL.format("PATCH") + "/{id}", needs="admin", resource="identity_provider")
def update(caller: Caller, id: str, kind: str = "", **columns: Any) -> ProviderRow:
    def closure() -> ProviderRow:
        if columns.get("enabled") is False:
            _check_not_own(caller, id)
        return _change(find(id, kind), columns)

    return commit(caller, closure)


@service_call(_CALL.format("DELETE") + "/{id}", needs="admin", resource="identity_provider")
def delete(caller: Caller, id: str, kind: str = "") -> None:
    """Delete a provider with its groups and rules. Its domain, its suspended users and all projects remain."""

    def closure() -> None:
        _check_not_own(caller, id)
        _remove(find(id, kind))

    commit(caller, closure)


def find(id: str, kind: str = "") -> ProviderRow:
    row = ProviderRow.one("id", id)
    return row if row and kind in ("", row.kind) else not_found("identity provider", id)


def usable(id: str, kind: str = "") -> ProviderRow:
    """Return a provider that is enabled and has connection settings, or raise NotFound or Forbidden."""
    row = find(id, kind)
    if not row.enabled:
        raise Forbidden(f"The identity provider {id} is disabled.")
    if not row.issuer:
        raise Forbidden(f"The identity provider {id} has no issuer and client ID yet. Run `nova0 sso add {id}`.")
    return row


def check_name(kind: str, name: str) -> None:
    if not class_list.is_name(name):
        raise BadRequest(f"The name of a {kind} must be {class_list.NAME_RULE}.")


def release_domain(domain_id: str) -> None:
    for row in ProviderRow.where("domain_id = ?", domain_id):
        _remove(row)


def _insert(id: str, kind: str, domain_id: str | None) -> ProviderRow:
    """Create a provider. By default, its domain has the same name, and is created if necessary."""
    check_name("provider", id)
    if ProviderRow.select().count() >= MAX_PROVIDERS:
        raise Forbidden(f"A cloud can have at most {MAX_PROVIDERS} identity providers. Delete one.")
    domain = domains.find(domain_id) if domain_id else login.domain_named(id)
    domain = domain or DomainRow.create(id=uuid.uuid4().hex, name=id, description=f"Users of the provider {id}")
    is_shared = (
        domain.id == "default"
        or ProviderRow.where("domain_id = ?", domain.id)
        or UserRow.where("domain_id = ? AND provider_id != ? LIMIT 1", domain.id, id)
    )
    if domain.is_directory or (is_shared and (kind == LDAP or not domain_id)):
        raise Conflict(f"The domain {domain.name} already has other users or another provider. Choose another name.")
    DomainRow.change({"id": domain.id}, is_directory=kind == LDAP)
    return ProviderRow.create(id=id, kind=kind, domain_id=domain.id)


def _change(row: ProviderRow, columns: dict[str, Any]) -> ProviderRow:
    if "remote_ids" in columns:
        columns = columns | {"remote_ids": columns["remote_ids"] or []}
    if minutes := columns.get("authorization_ttl"):  # Keystone's API cannot set the interval.
        columns = {"check_interval": min(row.check_interval, minutes * 30)} | columns
    if columns:
        ProviderRow.change({"id": row.id}, **columns)
    new = ProviderRow.known("id", row.id)
    for other in ProviderRow.where("id != ?", row.id):
        if shared := set(other.remote_ids).intersection(new.remote_ids):
            raise Conflict(f"Duplicate remote ID: the provider {other.id} already uses {min(shared)}.")
    if new.authorization_ttl_s < 2 * new.check_interval:
        raise BadRequest(f"authorization_ttl must cover two checks, which are {new.check_interval} seconds apart.")
    if new.max_session_age and new.kind != OIDC:
        raise BadRequest("max_session_age applies only to OpenID Connect, because a directory lists its users.")
    if row.enabled and not new.enabled:
        accounts.suspend_all(row.id, "the provider was disabled")
    difference = new.authorization_ttl_s - row.authorization_ttl_s
    if new.max_session_age != row.max_session_age or (difference and new.max_session_age):
        accounts.apply_time_limits(new)
    elif difference:
        active = (UserRow.provider_id == row.id, UserRow.valid_until > 0)
        UserRow.update(valid_until=UserRow.valid_until + difference).where(*active).execute()
    if difference or row.enabled != new.enabled:
        ProviderRow.change({"id": row.id}, checked_at=None)  # The next check is due at once.
    return new


def _ensure_protocol(provider_id: str) -> None:
    """Add the default protocol. It uses the mapping of another protocol, if any, so that it admits no other users."""
    protocols = ProtocolRow.where("provider_id = ? ORDER BY id", provider_id)
    if all(one.id != PROTOCOL for one in protocols):
        if not protocols and MappingRow.one("id", provider_id) is None:
            MappingRow.create(id=provider_id, rules=ADMIT_EVERYONE)
        mapping_id = protocols[0].mapping_id if protocols else provider_id
        ProtocolRow.create(provider_id=provider_id, id=PROTOCOL, mapping_id=mapping_id)


def _check_not_own(caller: Caller, id: str) -> None:
    if UserRow.where("id = ? AND provider_id = ?", caller.context.user_id, id):
        raise Conflict(f"Your own account comes from {id}. Sign in as a local administrator to do this.")


def _remove(row: ProviderRow) -> None:
    accounts.suspend_all(row.id, "the provider was removed")
    vpn_clients.update()  # The periodic task stops with the last account.
    for group in GroupRow.where("provider_id = ?", row.id):
        removal.group(group.id)
    for table in (ProtocolRow, GroupClassRow):
        table.delete().where(table.provider_id == row.id).execute()
    DomainRow.change({"id": row.domain_id}, is_directory=False)
    row.delete_instance()
