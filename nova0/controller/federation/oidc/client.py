"""Calls the endpoints of one provider, and caches its discovery document and signing keys."""

from __future__ import annotations

import logging
import math
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, TypeVar

import gevent
import msgspec
from authlib.integrations.requests_client import OAuth2Session
from gevent.lock import Semaphore
from joserfc.errors import JoseError
from joserfc.jwk import KeySet

from nova0.controller.federation.backend import ProviderError, printable, secret_of
from nova0.controller.federation.oidc.transport import Adapter, Redirected, Rejected, check_url
from nova0.controller.federation.tables import ProviderRow

LOG = logging.getLogger(__name__)
T = TypeVar("T")
CACHE_S, MIN_FETCH_INTERVAL_S = 300.0, 1.0
SCOPE_CACHE_S, SCOPE_TIMEOUT_S = 60.0, 3.0
INTROSPECTION_RETRY_S = 86400.0
MAX_SKEW_S = 60
AUTH_METHODS = ("client_secret_basic", "client_secret_post")
DISCOVERY_PATH = "/.well-known/openid-configuration"
GOOGLE = "https://accounts.google.com"
_OPTIONAL_SCOPES = ("profile", "email", "groups", "offline_access")
_UNKNOWN_TOKEN = "nova0-checks-its-client-secret"  # noqa: S105
_SECRET_NOT_ALLOWED = "AADSTS700025"  # noqa: S105 - Entra ID treats a device sign-in as that of a public client.


class Settings(msgspec.Struct, kw_only=True):
    client_id: str
    auth_method: str = AUTH_METHODS[0]
    auth_method_is_fixed: bool = False
    device_auth_method: str = "auto"
    verify_client: bool = True
    ca: str = ""
    scopes: list[str] = []
    groups_claim: str = "groups"
    name_claim: str = "preferred_username"
    audiences: list[str] = []
    label: str = ""


class Metadata(msgspec.Struct):
    issuer: str
    jwks_uri: str
    authorization_endpoint: str
    token_endpoint: str
    userinfo_endpoint: str | None = None
    introspection_endpoint: str | None = None
    device_authorization_endpoint: str | None = None
    scopes_supported: list[str] | None = None


class Tokens(msgspec.Struct):
    access_token: str = ""
    id_token: str | None = None
    refresh_token: str | None = None
    omits_secret: bool = False  # The client has a secret, but must redeem this refresh token without it.


class WrongSecret(ProviderError):
    def __init__(self, error: Rejected) -> None:
        super().__init__(f"{error.url} rejects the client ID or secret ({error.cause}).")


@dataclass
class _Cache:
    documents: tuple[Metadata, KeySet] | None = None
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    error: str = ""
    introspection_refused_at: float = -math.inf
    scopes: dict[tuple[str, ...], tuple[float, str]] = field(default_factory=dict)  # Each result has its expiry time.
    lock: Semaphore = field(default_factory=Semaphore)


@lru_cache(maxsize=256)
def _cache_of(issuer: str, ca: str) -> _Cache:
    return _Cache()


class Client:
    """All methods can raise ProviderError."""

    def __init__(self, issuer: str, settings: Settings, secret: str) -> None:
        self.issuer, self.settings, self._secret = issuer, settings, secret

    @classmethod
    def of(cls, state_dir: Path, provider: ProviderRow) -> Client:
        return cls(provider.issuer, msgspec.convert(provider.settings, Settings), secret_of(state_dir, provider))

    @property
    def metadata(self) -> Metadata:
        return self.discover()[0]

    @property
    def scope(self) -> str:
        offered = self.metadata.scopes_supported or ("profile", "email")
        scopes = self.settings.scopes or [one for one in _OPTIONAL_SCOPES if one in offered]
        return " ".join(dict.fromkeys(["openid", *scopes]))

    @property
    def device_auth_method(self) -> str:
        if self.settings.device_auth_method != "auto":
            return self.settings.device_auth_method
        # Dex reads the secret only from the form, and reports its absence only in the user's browser.
        is_dex = self.metadata.device_authorization_endpoint == f"{self.issuer.rstrip('/')}/device/code"
        return "client_secret_post" if is_dex and self._secret else self.settings.auth_method

    def allowed_scope(self, redirect_uri: str) -> str:
        """Return `scope` without the default scopes that the provider lists, but refuses for this client."""

        def is_refused(scope: str) -> bool:
            values = {name: secrets.token_urlsafe(32) for name in ("nonce", "code_verifier")}
            url = self.authorization_url(scope=scope, redirect_uri=redirect_uri, **values)
            with self._session() as session, suppress(ProviderError), gevent.Timeout(SCOPE_TIMEOUT_S, False):
                try:
                    session.get(url, withhold_token=True)
                except Redirected as redirect:
                    return "error=invalid_scope" in redirect.location
            return False

        scope, cache = self.scope, _cache_of(self.issuer, self.settings.ca).scopes
        if self.settings.scopes or scope == "openid":
            return scope
        key = self.settings.client_id, redirect_uri, scope
        if key not in cache or cache[key][0] < time.monotonic():
            if is_refused(scope):
                scope = " ".join(one for one in scope.split() if one == "openid" or not is_refused(f"openid {one}"))
                LOG.info("%s allows this client only the scopes %s", self.issuer, scope)
            cache[key] = time.monotonic() + SCOPE_CACHE_S, scope
        return cache[key][1]

    def discover(self, *, refetch: bool = False) -> tuple[Metadata, KeySet]:
        """Return the metadata and keys. Concurrent callers share a fetch, and fetches have a minimum interval."""
        cache, now = _cache_of(self.issuer, self.settings.ca), time.monotonic()
        if cache.documents and not refetch and now < cache.fetched_at + CACHE_S:
            return cache.documents
        with cache.lock:
            if cache.tried_at < now:
                gevent.sleep(max(0, cache.tried_at + MIN_FETCH_INTERVAL_S - time.monotonic()))
                try:
                    cache.documents, cache.fetched_at, cache.error = self._fetch_documents(), now, ""
                except ProviderError as error:
                    cache.error = error.message
                cache.tried_at = time.monotonic()
            if cache.error or not cache.documents:
                raise ProviderError(cache.error)
            return cache.documents

    def probe(self) -> bool:
        """Check the clock and the client's credentials. Return False if the responses do not confirm the latter.

        No request exists for this purpose, but a provider authenticates the client before it rejects an unknown token.
        Providers limit such failures, so call this only for an administrator or after a real failure.
        """
        if not self.settings.verify_client:
            return False
        code = ""
        try:
            self.fetch_tokens("refresh_token", refresh_token=_UNKNOWN_TOKEN)
        except Rejected as error:
            _check_clock(error.date)
            code = error.error
        # Kanidm calls the token malformed, and then answers its introspection with 401 even for the right secret.
        with suppress(ProviderError if code == "invalid_request" else Rejected):
            return code == "invalid_grant" or bool(self._secret and self.introspect(_UNKNOWN_TOKEN))
        return False

    def check_secret(self, refresh_token: str) -> None:
        """Raise WrongSecret if the introspection of a real token fails, and a probe confirms that cause."""
        cache, now = _cache_of(self.issuer, self.settings.ca), time.monotonic()
        if self._secret and now > cache.introspection_refused_at + INTROSPECTION_RETRY_S:
            try:
                self.introspect(refresh_token, hint="refresh_token")
            except ProviderError:
                self.probe()
                cache.introspection_refused_at = now

    def error_for_unknown_token(self) -> str:
        """Return the OAuth error code with which the provider rejects a refresh token that it has never issued."""
        try:
            self.fetch_tokens("refresh_token", refresh_token=_UNKNOWN_TOKEN)
        except Rejected as error:
            return error.error
        return ""

    def authorization_url(self, **parameters: str) -> str:
        if self.issuer == GOOGLE:  # Google has no scope offline_access.
            parameters |= {"access_type": "offline", "prompt": "consent"}
        with self._session() as session:
            endpoint = self.metadata.authorization_endpoint
            return str(session.create_authorization_url(endpoint, **parameters)[0])

    def authorize_device(self, **parameters: str) -> Any:
        if (method := self.device_auth_method) == AUTH_METHODS[0]:  # Authentik reads the ID only from the body.
            parameters["client_id"] = self.settings.client_id
        with self._session() as session:
            endpoint = self.metadata.device_authorization_endpoint
            return session.post(endpoint, parameters, auth=session.client_auth(method)).json()

    def fetch_tokens(self, grant_type: str, auth_method: str = "", **parameters: str) -> Tokens:
        """Redeem a grant. By default, the client authenticates with the method of its settings."""
        endpoint = self.metadata.token_endpoint
        try:
            with self._session() as session, _as_client():
                auth = session.client_auth(auth_method or self.settings.auth_method)
                response = session.fetch_token(endpoint, grant_type=grant_type, auth=auth, **parameters)
        except WrongSecret as error:
            if auth_method == "none" or _SECRET_NOT_ALLOWED not in error.message:
                raise
            return self.fetch_tokens(grant_type, "none", **parameters)
        omits_secret = bool(self._secret) and auth_method == "none"
        return parse(dict(response, omits_secret=omits_secret), Tokens, "token response")

    def introspect(self, token: str, hint: str | None = None) -> dict[str, Any]:
        """Return the provider's description of a token, which is empty if the provider has no such endpoint."""
        endpoint = self.metadata.introspection_endpoint
        with self._session() as session, _as_client():
            return session.introspect_token(endpoint, token, hint).json() if endpoint else {}

    def userinfo(self, access_token: str) -> dict[str, Any]:
        endpoint = self.metadata.userinfo_endpoint
        with self._session(token={"access_token": access_token}) as session:
            return session.get(endpoint).json() if endpoint else {}

    def _fetch_documents(self) -> tuple[Metadata, KeySet]:
        check_url("issuer", self.issuer, issuer=self.issuer)
        with self._session() as session:
            url = self.issuer.rstrip("/").removesuffix(DISCOVERY_PATH) + DISCOVERY_PATH
            metadata = parse(session.get(url, withhold_token=True).json(), Metadata, "discovery document")
            if metadata.issuer != self.issuer:
                raise ProviderError(
                    f"The provider's issuer is {printable(metadata.issuer)!r}, not {self.issuer!r}. "
                    "They must match exactly, including a trailing slash."
                )
            for name, value in msgspec.structs.asdict(metadata).items():
                if isinstance(value, str):
                    check_url(f"provider's {name}", value, issuer=self.issuer)
            try:
                return metadata, KeySet.import_key_set(session.get(metadata.jwks_uri, withhold_token=True).json())
            except (JoseError, KeyError, TypeError, ValueError):
                raise ProviderError(
                    f"{metadata.jwks_uri} has no usable key. Give the provider a signing key."
                ) from None

    @contextmanager
    def _session(self, **options: Any) -> Iterator[Any]:
        settings, adapter = self.settings, Adapter(self.settings.ca)
        options |= {"token_endpoint_auth_method": settings.auth_method, "code_challenge_method": "S256"}
        with OAuth2Session(settings.client_id, self._secret, **options) as session:
            session.trust_env = False
            for scheme in ("http://", "https://"):
                session.mount(scheme, adapter)
            try:
                yield session
            except (ValueError, TypeError) as error:  # The message could contain a token.
                raise ProviderError(
                    f"A URL or response of {self.issuer} is invalid ({type(error).__name__})."
                ) from None


def parse(document: Any, shape: type[T], what: str) -> T:
    try:
        return msgspec.convert(document, shape, strict=False)
    except msgspec.ValidationError as error:
        raise ProviderError(f"The provider's {what} is invalid: {error}.") from None


@contextmanager
def _as_client() -> Iterator[None]:
    try:
        yield
    except Rejected as error:
        raise (WrongSecret(error) if error.is_about_client else error) from None


def _check_clock(date: str) -> None:
    with suppress(ValueError):
        if (skew := abs(parsedate_to_datetime(date).timestamp() - time.time())) > MAX_SKEW_S:
            raise ProviderError(f"The clock skew between controller and provider is {skew:.0f} seconds. Enable NTP.")
