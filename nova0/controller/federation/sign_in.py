"""Turns a verified profile into a user with projects and a token."""

from __future__ import annotations

import logging

from nova0.controller.auth import assignments
from nova0.controller.auth.tokens import Identity, TokenInvalid
from nova0.controller.caller import Caller
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.errors import Forbidden
from nova0.controller.federation import accounts, backend, own_projects
from nova0.controller.federation.backend import MAX_ACCOUNTS, Profile, ProviderError
from nova0.controller.federation.tables import LDAP, AccountRow, ProviderRow
from nova0.controller.identity import access, login

LOG = logging.getLogger(__name__)
METHOD = "openid"


def issue_token(caller: Caller, provider: ProviderRow, profile: Profile, *, needs_role: bool) -> tuple[str, Identity]:
    """Sign a user in, and return an unscoped token. Raise ApiError 401 or 403 with a message for that user."""
    try:
        user = _admit(caller, provider, profile)
        if login.rules_of(user):
            raise login.LoginRefused("the user has multi-factor rules, which do not work with OpenID Connect")
        issued = caller.services.tokens.issue(login.fresh(caller.store, user, METHOD))
    except (login.LoginRefused, TokenInvalid) as error:
        raise access.unauthorized(
            caller.services.public_url, f"The sign-in failed: {str(error).rstrip('.')}."
        ) from None
    if needs_role and not caller.store.read(lambda: assignments.of_user(user.id)):
        hint = (
            profile.hint or f"The provider sent these groups: {backend.printable(', '.join(profile.groups)) or 'none'}."
        )
        raise Forbidden(
            f"{user.name} has no project. {hint} "
            "An administrator can add a rule with `nova0 sso-rule add GROUP --project PROJECT`.",
            "NoRole",
        )
    return issued


def with_password(caller: Caller, domain_id: str, user_id: str, name: str, password: str) -> UserRow | None:
    """Return the directory's user with this ID or name, or None if the password is wrong. May raise LoginRefused."""
    provider, account = caller.store.read(
        lambda: (
            ProviderRow.get_or_none(domain_id=domain_id, kind=LDAP, enabled=True),
            AccountRow.one("user_id", user_id),
        )
    )
    if provider is None or not password or not (account or name):
        return None
    wanted = {"subject": account.subject} if account else {"name": name}
    try:
        profile = backend.of(provider).authenticate(caller.services.state_dir, provider, password, **wanted)
    except ProviderError as error:  # The client is anonymous, so it does not learn the directory's addresses.
        LOG.warning("login to %s failed: %s", provider.id, error.message)
        raise ProviderError(
            f"The directory is unavailable. An administrator can find the cause with `nova0 sso check {provider.id}`."
        ) from None
    return _admit(caller, provider, profile) if profile else None


def _admit(caller: Caller, provider: ProviderRow, profile: Profile) -> UserRow:
    id = provider.user_id_of(profile.subject)

    def closure() -> tuple[str, UserRow | None, bool]:
        before = AccountRow.one("user_id", id)
        if before is None and AccountRow.select().where(AccountRow.provider_id == provider.id).count() >= MAX_ACCOUNTS:
            raise Forbidden(f"{provider.id} has {MAX_ACCOUNTS} accounts. Ask an administrator to delete unused ones.")
        refusal, after = accounts.apply(provider, profile, is_sign_in=True), AccountRow.one("user_id", id)
        changed = before and after and (before.granted, before.reason) != (after.granted, after.reason)
        return refusal, UserRow.one("id", id), bool(changed)

    refusal, user, changed = caller.store.write(closure)
    if changed:
        caller.services.tokens.forget()
    if refusal or user is None or not user.enabled:
        raise login.LoginRefused(refusal or "the user is disabled")
    own_projects.create_missing(caller, provider, user)
    return user
