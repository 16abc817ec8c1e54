"""Applies the statements of a provider to its users. Call these functions inside a transaction."""

from __future__ import annotations

import logging
import time
from typing import Any

from peewee import Case, fn

from nova0.controller.db.base_table import new_id
from nova0.controller.db.identity_tables import MembershipRow, UserRow
from nova0.controller.federation import entitlements, mapping_rules
from nova0.controller.federation.backend import MAX_TEXT, Profile, ProviderError, printable
from nova0.controller.federation.tables import LDAP, AccountRow, ProviderRow

LOG = logging.getLogger(__name__)


def apply(provider: ProviderRow, profile: Profile, *, is_sign_in: bool = False) -> str:
    """Create or update the account of a profile. Return the reason if the user has no access, and otherwise ""."""
    provider = current(provider)
    id, as_of = provider.user_id_of(profile.subject), min(profile.as_of, time.time())
    account, mapped, refusal = AccountRow.one("user_id", id), mapping_rules.Result(), ""
    is_outdated = account is not None and _is_newer(account, as_of)
    signed_in_at = min(account.signed_in_at, time.time()) if account else 0.0
    if is_sign_in:
        signed_in_at = max(signed_in_at, profile.authenticated_at or as_of)
        AccountRow.change({"user_id": id}, signed_in_at=signed_in_at)
    try:
        if provider.session_end(signed_in_at) <= time.time():
            refusal = "the last sign-in at the provider is older than the maximum session age; sign in there again"
        elif profile.protocol_id:
            mapped = mapping_rules.evaluate(provider, profile, creates_projects=is_sign_in and not is_outdated)
    except mapping_rules.Unmapped as error:
        refusal = str(error)
    if account and profile.refresh_token:  # The provider may have replaced the stored token.
        AccountRow.change({"user_id": id}, refresh_token=profile.refresh_token)
    if refusal:
        if account and account.protocol_id == profile.protocol_id:
            suspend(id, refusal, as_of)
        return refusal
    if account and is_outdated:
        return str(account.reason)
    _save_user(provider, id, mapped.name or profile.name, mapped.email or profile.email)
    if account is None:
        AccountRow.create(
            user_id=id, provider_id=provider.id, subject=profile.subject, refresh_token=profile.refresh_token
        )
    groups = sorted({one for one in profile.groups if len(one) <= MAX_TEXT and one.isprintable()})
    AccountRow.change(
        {"user_id": id},
        protocol_id=profile.protocol_id,
        as_of=as_of,
        signed_in_at=signed_in_at,
        digest="",
        groups=groups,
        mapped=sorted(mapped.access),
        reason="",
    )
    entitlements.reconcile(provider, AccountRow.known("user_id", id))
    if profile.enabled:
        valid_until = min(as_of + provider.authorization_ttl_s, provider.session_end(signed_in_at))
        UserRow.change({"id": id}, valid_until=valid_until)
    else:
        suspend(id, refusal := "the account is disabled at the provider", as_of)
    return refusal


def suspend(user_id: str, reason: str, as_of: float) -> None:
    """Revoke a user's tokens, and block the other credentials until the provider confirms the user again.

    Nothing happens if the provider has made a statement after `as_of`, which is when the caller's query began.
    """
    account = AccountRow.one("user_id", user_id)
    if account is None or _is_newer(account, as_of):
        return
    AccountRow.change({"user_id": user_id}, as_of=as_of, digest="", refresh_token="", reason=printable(reason, 1000))
    user = UserRow.known("id", user_id)
    if not user.is_suspended:
        UserRow.change({"id": user_id}, valid_until=0.0, token_series=new_id())
        LOG.info("suspended user %s of %s: %s", user.name, account.provider_id, printable(reason))


def suspend_all(provider_id: str, reason: str) -> None:
    AccountRow.change({"provider_id": provider_id}, as_of=time.time(), digest="", refresh_token="", reason=reason)
    UserRow.change({"provider_id": provider_id}, valid_until=0.0, token_series=new_id())


def apply_time_limits(provider: ProviderRow) -> None:
    """Compute again when the access of an OIDC provider's users ends, after a change of its limits."""
    end: Any = AccountRow.as_of + provider.authorization_ttl_s
    if provider.max_session_age:
        session_end = AccountRow.signed_in_at + provider.max_session_age
        end = Case(None, [(session_end < end, session_end)], end)
    of_user = AccountRow.select(end).where(AccountRow.user_id == UserRow.id)
    active = (UserRow.provider_id == provider.id, UserRow.valid_until > 0)
    UserRow.update(valid_until=fn.COALESCE(of_user, UserRow.valid_until)).where(*active).execute()


def current(provider: ProviderRow) -> ProviderRow:
    """Read a provider again. Raise ProviderError if it was disabled or reconfigured since the caller read it."""
    row = ProviderRow.one("id", provider.id)
    same = ("issuer", "settings", "domain_id")
    if row is None or not row.enabled or any(getattr(row, name) != getattr(provider, name) for name in same):
        raise ProviderError(f"The identity provider {provider.id} was disabled or changed. Try again.")
    return row


def for_token(user_id: str) -> dict[str, Any]:
    """Return the attributes that Keystone adds to the user in a federated token."""
    if (account := AccountRow.one("user_id", user_id)) is None:
        return {}
    groups = [{"id": row.group_id} for row in MembershipRow.where("user_id = ?", user_id)]
    source = {"identity_provider": {"id": account.provider_id}, "protocol": {"id": account.protocol_id}}
    return {"OS-FEDERATION": source | {"groups": groups}}


def release_user(user_id: str) -> None:
    AccountRow.delete().where(AccountRow.user_id == user_id).execute()


def _is_newer(account: AccountRow, as_of: float) -> bool:
    """Return whether the stored statement is more recent. A time in the future comes from a clock that was wrong."""
    return bool(as_of < account.as_of <= time.time())


def _save_user(provider: ProviderRow, id: str, name: str, email: str) -> None:
    if provider.kind == LDAP:  # A directory can give the name of a removed user to a new one.
        for old in UserRow.where(
            "domain_id = ? AND name = ? AND id != ? AND valid_until = 0", provider.domain_id, name, id
        ):
            renamed = entitlements.free_name(UserRow, old.domain_id, f"{name[:200]} (suspended)", old.id)
            UserRow.change({"id": old.id}, name=renamed, policy_name=old.policy_name or old.name)
    columns: dict[str, Any] = {
        "name": entitlements.free_name(UserRow, provider.domain_id, name, id),
        "email": printable(email) or None,
    }
    user = UserRow.one("id", id)
    if user is None:  # A new series keeps the tokens of a deleted user with the same ID invalid.
        is_reused = UserRow.where("domain_id = ? AND policy_name = ?", provider.domain_id, columns["name"])
        UserRow.create(
            id=id,
            policy_name=id if is_reused else None,
            domain_id=provider.domain_id,
            provider_id=provider.id,
            valid_until=0.0,
            token_series=new_id(),
            **columns,
        )
    elif columns != {"name": user.name, "email": user.email}:
        # Some providers let users rename themselves, which must not change the AWS policies that apply to them.
        UserRow.change({"id": id}, policy_name=user.policy_name or user.name, **columns)
