"""Encrypts a refresh token for the database, together with how it must be redeemed."""

from __future__ import annotations

from nova0.controller.federation.oidc.client import Tokens
from nova0.controller.identity.credentials import Vault


def encrypt(vault: Vault, tokens: Tokens) -> str:
    """Return the value to store, which is empty if the provider has sent no refresh token."""
    prefix = "none:" if tokens.omits_secret else ""
    return prefix + vault.sealed(tokens.refresh_token) if tokens.refresh_token else ""


def decrypt(vault: Vault, stored: str) -> tuple[str | None, str]:
    """Return the token, or None if its key is lost, and its authentication method, or "" for that of the client."""
    auth_method, _, sealed = stored.rpartition(":")
    return vault.opened(sealed), auth_method
