"""Calls the endpoints of one provider, and caches its discovery document and signing keys."""

from __future__ import annotations

import math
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
from nova0.controller.federation.oidc.transport import Adapter, Rejected, check_url
from nova0.controller.federation.tables import ProviderRow

T = TypeVar("T")
CACHE_S, MIN_FETCH_INTERVAL_S = 300.0, 1.0
MAX_SKEW_S = 60
AUTH_METHODS = ("client_secret_basic", "client_secret_post")
DISCOVERY_PATH = "/.well-known/openid-configuration"
GOOGLE = "https://accounts.google.com"
_OPTIONAL_SCOPES = ("profile", "email", "groups", "offline_access")
_UNKNOWN_TOKEN = "nova0-checks-its-client-secret"  # noqa: S105


class Settings(msgspec.Struct, kw_only=True):
    client_id: str
    auth_method: str = AUTH_METHODS[0]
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


class WrongSecret(ProviderError):
    def __init__(self, error: Rejected) -> None:
        super().__init__(f"{error.url} rejects the client ID or secret ({error.cause}).")


@dataclass
class _Cache:
    documents: tuple[Metadata, KeySet] | None = None
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    error: str = ""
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
        """
        try:
            self.fetch_tokens("refresh_token", refresh_token=_UNKNOWN_TOKEN)
        except Rejected as error:
            _check_clock(error.date)
            if error.error == "invalid_grant":
                return True
        return bool(self._secret and self.introspect(_UNKNOWN_TOKEN))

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
            return str(session.create_authorization_url(endpoint, scope=self.scope, **parameters)[0])

    def authorize_device(self, **parameters: str) -> Any:
        if self.settings.auth_method == AUTH_METHODS[0]:  # Authentik reads the ID only from the body.
            parameters["client_id"] = self.settings.client_id
        with self._session() as session:
            endpoint, auth = self.metadata.device_authorization_endpoint, session.client_auth(self.settings.auth_method)
            return session.post(endpoint, parameters | {"scope": self.scope}, auth=auth).json()

    def fetch_tokens(self, grant_type: str, **parameters: str) -> Tokens:
        with self._session() as session, _as_client():
            response = session.fetch_token(self.metadata.token_endpoint, grant_type=grant_type, **parameters)
            return parse(dict(response), Tokens, "token response")

    def introspect(self, token: str) -> dict[str, Any]:
        """Return the provider's description of a token, which is empty if the provider has no such endpoint."""
        endpoint = self.metadata.introspection_endpoint
        with self._session() as session, _as_client():
            return session.introspect_token(endpoint, token).json() if endpoint else {}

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
