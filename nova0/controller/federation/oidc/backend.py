"""Confirms accounts and their groups with the refresh tokens from their last sign-ins."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

import gevent
from gevent.pool import Pool

from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.federation import accounts
from nova0.controller.federation.backend import MAX_CHECK_S, ProviderError
from nova0.controller.federation.oidc import claims, refresh_tokens
from nova0.controller.federation.oidc.client import Client, WrongSecret
from nova0.controller.federation.oidc.transport import TIMEOUT_S, USER_ERRORS, Rejected
from nova0.controller.federation.tables import AccountRow, ProviderRow
from nova0.controller.identity.credentials import KEY_FILE, Vault

MAX_CONCURRENT = 8
SAVE_RETRIES, SAVE_INTERVAL_S = 60, 0.5


def check(store: Store, state_dir: Path, provider: ProviderRow, is_manual: bool = False) -> None:
    """Confirm or suspend each account that has a refresh token, starting with the oldest confirmation."""
    last_start = time.monotonic() + MAX_CHECK_S - 4 * TIMEOUT_S
    client, pool, jobs = Client.of(state_dir, provider), Pool(MAX_CONCURRENT), []
    client.discover(refetch=True)
    vault, is_client_refused, has_probed = Vault(state_dir), False, False

    def attempt(user_id: str) -> str:
        nonlocal is_client_refused
        try:
            _refresh(store, vault, provider, client, user_id)
        except (ProviderError, claims.Invalid) as error:
            is_client_refused |= isinstance(error, WrongSecret)
            return f"User {user_id}: {error}"
        return ""

    where = "provider_id = ? AND refresh_token != '' ORDER BY as_of"
    rows = store.read(lambda: AccountRow.where(where, provider.id, names=("user_id",)))
    if rows:
        newest = store.read(lambda: AccountRow.one("user_id", rows[-1].user_id))
        token = newest and refresh_tokens.decrypt(vault, newest.refresh_token)[0]
        if token:
            client.check_secret(token)  # Glewlwyd consumes a refresh token even if the client secret is wrong.
    elif is_manual or provider.error:
        client.probe()
    try:
        for row in rows:
            pool.wait_available()
            if is_client_refused and not has_probed:
                client.probe()  # A wrong secret ends the check here, instead of failing once for each user.
                has_probed = True
            if time.monotonic() > last_start:
                break
            jobs.append(pool.spawn(attempt, row.user_id))
        pool.join()
    finally:
        pool.join(TIMEOUT_S)  # Even a cancelled check lets its jobs finish, or they would lose rotated tokens.
    failures = list(filter(None, (job.get() for job in jobs)))
    if missed := len(failures) + len(rows) - len(jobs):
        cause = failures[0] if failures else "The time ran out, so the next check starts with them."
        raise ProviderError(f"{missed} of {len(rows)} accounts could not be checked. {cause}")


def _refresh(store: Store, vault: Vault, provider: ProviderRow, client: Client, user_id: str) -> None:
    as_of = time.time()
    _, account = store.read(lambda: (accounts.current(provider), AccountRow.one("user_id", user_id)))
    if account is None or not account.refresh_token:
        return
    token, auth_method = refresh_tokens.decrypt(vault, account.refresh_token)
    if token is None:
        raise ProviderError(f"The refresh token is unreadable: restore {KEY_FILE}, or let the user sign in again.")

    def is_unchanged() -> bool:
        """Return False if the user has signed in, or was suspended or deleted, in the meantime."""
        return bool(AccountRow.where("user_id = ? AND refresh_token = ?", user_id, account.refresh_token))

    try:
        tokens = client.fetch_tokens("refresh_token", auth_method, refresh_token=token)
    except Rejected as error:
        if not _is_about_user(client, token, error):
            raise
        reason = f"the provider has removed the user or ended the session ({error.cause})"
        store.write(lambda: accounts.suspend(user_id, reason, as_of) if is_unchanged() else None)
        return
    if tokens.refresh_token and tokens.refresh_token != token:
        _save_token(store, account, refresh_tokens.encrypt(vault, tokens))
    found = claims.of_grant(client, tokens, subject=account.subject)
    profile = claims.profile(client.settings, found, protocol_id=account.protocol_id, as_of=as_of)
    store.write(lambda: is_unchanged() and accounts.apply(provider, profile))


def _is_about_user(client: Client, token: str, error: Rejected) -> bool:
    """Return whether the rejection of a refresh token is a statement about its user."""
    if error.error == "access_denied":  # A gateway or a blocked client would get this answer for any token.
        return client.error_for_unknown_token() != error.error
    if error.status == 400 and error.error in ("", "invalid_request"):
        try:
            return client.introspect(token).get("active") is False
        except WrongSecret:
            if not error.error:  # After invalid_request, Kanidm gives this answer for a token that it cannot decrypt.
                raise
    return error.error in USER_ERRORS


def _save_token(store: Store, account: AccountRow, sealed: str) -> None:
    """Store a rotated token before anything else can fail. The old one is invalid, so wait for the database."""
    old = {"user_id": account.user_id, "refresh_token": account.refresh_token}
    for _ in range(SAVE_RETRIES):
        with suppress(StoreUnavailable):
            store.write(lambda: AccountRow.change(old, refresh_token=sealed))
            account.refresh_token = sealed
            return
        gevent.sleep(SAVE_INTERVAL_S)
    raise ProviderError("The database did not store the new refresh token, so the user must sign in again.")
