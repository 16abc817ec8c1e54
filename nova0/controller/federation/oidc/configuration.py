"""Tests the settings of an OpenID Connect provider, and then stores them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import BadRequest
from nova0.controller.federation import providers
from nova0.controller.federation.backend import ProviderError, secret_of
from nova0.controller.federation.oidc.client import AUTH_METHODS, GOOGLE, Client, Settings, WrongSecret
from nova0.controller.federation.oidc.transport import Unavailable
from nova0.controller.federation.tables import OIDC, ProviderRow


@service_call("identity PUT /NOVA0-SSO/oidc/{id}", needs="admin", resource="identity_provider")
def save(caller: Caller, id: str, wanted: dict[str, Any]) -> tuple[ProviderRow, list[str]]:
    """Create a provider, or change the given settings. Return the provider and warnings for the administrator."""
    providers.check_name("provider", id)
    old = caller.store.read(lambda: ProviderRow.get_or_none(id=id, kind=OIDC))
    if "auth_method" in wanted:
        wanted = wanted | {"auth_method_is_fixed": wanted["auth_method"] != "auto"}
    values = (old.settings | {"issuer": old.issuer} if old else {}) | wanted
    if not values.get("issuer") or not values.get("client_id"):
        raise BadRequest("A new provider needs an issuer and a client ID.")
    issuer, settings, secret = values["issuer"], msgspec.convert(values, Settings), wanted.get("client_secret")
    if secret is None and not (old and (old.issuer, old.settings.get("client_id")) == (issuer, settings.client_id)):
        raise BadRequest("A new issuer or client ID needs client_secret, which is empty for a public client.")
    if "PRIVATE KEY" in settings.ca:
        raise BadRequest("The CA file contains a private key. Give only the certificates.")
    try:
        secret = secret_of(caller.services.state_dir, old) if old and secret is None else secret or ""
        client = Client(issuer, settings, secret)
        client.discover(refetch=True)
        warnings = list(_warnings(client, _auth_methods(settings, secret)))
    except WrongSecret as error:
        raise BadRequest(f"{error.message} If both are correct, `--verify-client no` skips this test.") from None
    except ProviderError as error:
        raise BadRequest(error.message) from None
    stored = msgspec.structs.asdict(settings)
    return providers.configure(caller, id, OIDC, issuer=issuer, settings=stored, secret=secret), warnings


def _auth_methods(settings: Settings, secret: str) -> list[str]:
    """Return the authentication methods to try, starting with the one that has worked before."""
    fixed = [settings.auth_method] if settings.auth_method_is_fixed else []
    if secret:
        return fixed or sorted(AUTH_METHODS, key=lambda one: one != settings.auth_method)
    if fixed or settings.device_auth_method in AUTH_METHODS:
        raise BadRequest("The chosen authentication method needs a client secret. Set it to auto for a public client.")
    return ["none"]


def _choose_auth_method(client: Client, method: str, *others: str) -> bool:
    """Put the first method that the provider accepts into the settings, and return the result of its probe."""
    client.settings.auth_method = method
    try:
        return client.probe()
    except WrongSecret:
        if not others:
            raise
    return _choose_auth_method(client, *others)


def _warnings(client: Client, auth_methods: list[str]) -> Iterator[str]:
    """Probe the provider, which chooses the authentication method, and yield what may not work."""
    try:
        if not _choose_auth_method(client, *auth_methods):
            yield "the provider neither confirmed nor rejected the client ID and secret, so test a sign-in"
    except Unavailable as error:
        yield f"the client ID and secret are not verified: {error.message}"
    if not client.metadata.device_authorization_endpoint:
        yield "the provider has no device flow, so `nova0 login URL` will not work"
    if "offline_access" not in client.scope.split() and client.issuer != GOOGLE:
        yield "without the scope offline_access, the provider may issue no refresh tokens for the periodic check"
