"""Signs users in with an authorization code, a device code or a bearer token.

The controller stores nothing for an unfinished sign-in. The browser tab or command keeps that state as an encrypted
`flow`, so any API worker can continue, and a code is useless to another browser.
"""

from __future__ import annotations

import base64
import hmac
import secrets
import time
from dataclasses import replace
from typing import Any

import msgspec
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from cryptography.fernet import Fernet, InvalidToken

from nova0.controller.auth.tokens import Identity
from nova0.controller.caller import Caller
from nova0.controller.errors import Conflict
from nova0.controller.federation import sign_in
from nova0.controller.federation.backend import PROTOCOL, printable
from nova0.controller.federation.oidc import claims, refresh_tokens
from nova0.controller.federation.oidc.claims import Invalid
from nova0.controller.federation.oidc.client import Client, Tokens, parse
from nova0.controller.federation.oidc.transport import PENDING_ERRORS, Rejected, check_url
from nova0.controller.federation.tables import ProviderRow
from nova0.controller.identity.credentials import Vault

LIFETIME_S = 900
_CODE, _DEVICE = "authorization_code", "urn:ietf:params:oauth:grant-type:device_code"
_SCOPE_HINT = "; an administrator can choose the scopes with `nova0 sso add NAME --scopes SCOPES`"


class _Device(msgspec.Struct):
    device_code: str
    user_code: str
    verification_uri: str = ""
    verification_url: str = ""  # Google uses this name.
    verification_uri_complete: str | None = None
    interval: int = 5


class Flows:
    """The methods raise Invalid or ApiError. A finished sign-in returns an unscoped token and its holder."""

    def __init__(self, caller: Caller, provider: ProviderRow) -> None:
        self._caller, self._provider, self._started_at = caller, provider, time.time()
        self._client = Client.of(caller.services.state_dir, provider)

    def start_code(self, redirect_uri: str) -> dict[str, str]:
        values = {name: secrets.token_urlsafe(32) for name in ("state", "nonce", "code_verifier")}
        values["redirect_uri"] = redirect_uri
        url = self._client.authorization_url(scope=self._client.allowed_scope(redirect_uri), **values)
        return {"url": url, "flow": self._encrypt(_CODE, values)}

    def finish_code(self, flow: str, response: dict[str, str]) -> tuple[str, Identity]:
        """Redeem the code in `response`, which has the parameters of the provider's redirect."""
        values = self._decrypt(_CODE, flow)
        state, nonce = values.pop("state"), values.pop("nonce")
        if not hmac.compare_digest(state.encode(), response.get("state", "").encode()):
            raise Invalid("the state does not match the sign-in that this browser tab started")
        if response.get("iss", self._client.issuer) != self._client.issuer:
            raise Invalid("the response comes from another issuer")
        if not response.get("code"):
            cause = printable(f"{response.get('error', 'no code')} {response.get('error_description', '')}")
            raise Invalid(f"the provider refused it ({cause}){_SCOPE_HINT if 'invalid_scope' in cause else ''}")
        try:
            tokens = self._client.fetch_tokens(_CODE, code=response["code"], **values)
        except Rejected as error:
            raise Invalid(f"the provider rejected the code ({error.cause}), which may be expired or used") from None
        return self._finish(tokens, nonce)

    def start_device(self, redirect_uri: str) -> dict[str, Any]:
        if not self._client.metadata.device_authorization_endpoint:
            raise Conflict(f"The provider {self._provider.id} has no device flow. Sign in with the web UI.")
        verifier = secrets.token_urlsafe(32)  # If Keycloak requires PKCE, it does so in this flow too.
        try:
            challenge, scope = create_s256_code_challenge(verifier), self._client.allowed_scope(redirect_uri)
            response = self._client.authorize_device(
                scope=scope, code_challenge=challenge, code_challenge_method="S256"
            )
        except Rejected as error:
            raise Conflict(f"The provider does not allow this client to use the device flow ({error.cause}).") from None
        device = parse(response, _Device, "device authorization")
        url = device.verification_uri_complete or device.verification_uri or device.verification_url
        check_url("provider's verification_uri", url, issuer=self._client.issuer)
        return {
            "url": url,
            "user_code": printable(device.user_code),
            "interval": min(max(device.interval, 1), 60),
            "flow": self._encrypt(_DEVICE, {"device_code": device.device_code, "code_verifier": verifier}),
        }

    def poll_device(self, flow: str) -> tuple[str, Identity] | str:
        """Finish the sign-in, or return "authorization_pending" or "slow_down"."""
        try:
            tokens = self._client.fetch_tokens(_DEVICE, self._client.device_auth_method, **self._decrypt(_DEVICE, flow))
        except Rejected as error:
            if error.error in PENDING_ERRORS:
                return error.error
            raise Invalid(f"the provider refused it ({error.cause})") from None
        return self._finish(tokens)

    def with_bearer(self, protocol_id: str, token: str) -> tuple[str, Identity]:
        found = claims.of_bearer(self._client, token)
        as_of = min(found["iat"], self._started_at)
        profile = claims.profile(self._client.settings, found, protocol_id=protocol_id, as_of=as_of)
        if isinstance(auth_time := found.get("auth_time"), int | float) and 0 < auth_time < as_of:
            profile = replace(profile, authenticated_at=auth_time)
        return sign_in.issue_token(self._caller, self._provider, profile, needs_role=False)

    def _finish(self, tokens: Tokens, nonce: str = "") -> tuple[str, Identity]:
        found = claims.of_grant(self._client, tokens, nonce=nonce)
        sealed = refresh_tokens.encrypt(Vault(self._caller.services.state_dir), tokens)
        profile = claims.profile(
            self._client.settings, found, protocol_id=PROTOCOL, as_of=self._started_at, refresh_token=sealed
        )
        return sign_in.issue_token(self._caller, self._provider, profile, needs_role=True)

    def _cipher(self, grant: str) -> Fernet:
        key = self._caller.services.tokens.derive(f"oidc {grant} {self._provider.id} {self._provider.issuer}")
        return Fernet(base64.urlsafe_b64encode(key[:32]))

    def _encrypt(self, grant: str, values: dict[str, str]) -> str:
        return self._cipher(grant).encrypt(msgspec.json.encode(values)).decode()

    def _decrypt(self, grant: str, flow: str) -> dict[str, str]:
        try:
            return msgspec.json.decode(self._cipher(grant).decrypt(flow.encode(), LIFETIME_S), type=dict[str, str])
        except InvalidToken:
            raise Invalid(f"it did not start with this provider in the last {LIFETIME_S // 60} minutes") from None
