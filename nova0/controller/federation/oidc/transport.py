"""Limits the time and size of each request to a provider, and names the cause of a failure."""

from __future__ import annotations

import io
import ssl
import time
from contextlib import closing, suppress
from email.utils import parsedate_to_datetime
from typing import Any
from urllib.parse import urlsplit

import gevent
import msgspec
import requests
import urllib3

from nova0.controller.federation.backend import ProviderError, printable
from nova0.controller.federation.trust import tls_context

TIMEOUT_S = 15.0
MAX_RESPONSE_BYTES = 512 * 1024
MAX_PAUSE_S = 3600
PENDING_ERRORS = ("authorization_pending", "slow_down")
USER_ERRORS = ("invalid_grant", "interaction_required", "login_required", "consent_required")

_retry_at: dict[str, float] = {}  # This process sends no request to an endpoint before the time of its Retry-After.


class Unavailable(ProviderError):
    """The provider has failed or limits the requests, so it has not judged this request."""


class Redirected(ProviderError):
    def __init__(self, url: str, location: str) -> None:
        super().__init__(f"{url} redirects to {printable(location)}, which is not allowed.")
        self.location = location


class Rejected(ProviderError):
    """The provider has rejected a request. `error` is the OAuth error code, which some providers omit."""

    def __init__(self, response: requests.Response, body: dict[str, Any]) -> None:
        self.url, self.status, self.date = response.url, response.status_code, response.headers.get("Date", "")
        self.error, description = (printable(str(body.get(key, ""))) for key in ("error", "error_description"))
        self.cause = ": ".join(filter(None, (self.error or f"HTTP {self.status}", description.rstrip("."))))
        super().__init__(f"{response.url} rejected the request ({self.cause}).")

    @property
    def is_about_client(self) -> bool:
        is_about_grant = self.error in (*PENDING_ERRORS, *USER_ERRORS, "expired_token", "invalid_scope")
        return self.error == "invalid_client" or (self.status == 401 and not is_about_grant)


class Adapter(requests.adapters.HTTPAdapter):
    """Returns only successful responses that contain a JSON object, and otherwise raises ProviderError."""

    def __init__(self, ca: str) -> None:
        super().__init__()
        try:
            self.init_poolmanager(1, 1, ssl_context=tls_context(ca))
        except (ssl.SSLError, ValueError, TypeError):
            raise ProviderError("The CA file must contain certificates in PEM format.") from None

    def cert_verify(self, *args: Any, **kwargs: Any) -> None:
        """Leave verification to the TLS context, to which requests would add its own CA bundle."""

    def send(self, request: requests.PreparedRequest, *args: Any, **kwargs: Any) -> requests.Response:
        url = str(request.url).partition("?")[0]
        if 0 < _retry_at.get(url, 0) - time.time() <= MAX_PAUSE_S:
            until = time.strftime("%H:%M:%S", time.gmtime(_retry_at[url]))
            raise Unavailable(f"{url} has asked for a pause until {until} UTC (Retry-After).")
        try:
            with (
                gevent.Timeout(TIMEOUT_S, ProviderError(f"{url} did not respond within {TIMEOUT_S:g} seconds.")),
                closing(super().send(request, *args, **kwargs)) as response,
            ):
                content = response.raw.read(MAX_RESPONSE_BYTES + 1, decode_content=True)
        except (OSError, urllib3.exceptions.HTTPError) as error:
            raise ProviderError(f"The controller cannot reach {url}: {_cause(error)}.") from None
        if len(content) > MAX_RESPONSE_BYTES:
            raise ProviderError(f"The response of {url} is larger than {MAX_RESPONSE_BYTES} bytes.")
        if response.is_redirect:
            raise Redirected(url, response.headers["Location"])
        try:
            body = msgspec.json.decode(content, type=dict)
        except (msgspec.DecodeError, ValueError, RecursionError):
            body = None
        is_pending = (body or {}).get("error") in PENDING_ERRORS
        if response.status_code >= 500 or (response.status_code == 429 and not is_pending):
            _pause(url, response.headers.get("Retry-After", ""))
            raise Unavailable(f"{url} is unavailable (HTTP {response.status_code}).")
        if not response.ok or "error" in (body or {}):
            raise Rejected(response, body or {})
        if body is None:
            raise ProviderError(f"The response of {url} is not a JSON object.")
        response.raw, response.encoding = io.BytesIO(content), "utf-8"
        return response


def check_url(what: str, url: str, *, issuer: str) -> None:
    """Raise ProviderError unless a URL uses HTTPS. Only a provider on loopback may use HTTP."""
    try:
        parts = urlsplit(url)
        is_local = issuer.startswith("http:") and parts.hostname in ("localhost", "127.0.0.1", "::1")
        is_valid = parts.hostname and parts.port != 0 and "@" not in parts.netloc and url.isprintable()
        if is_valid and (parts.scheme == "https" or (parts.scheme == "http" and is_local)):
            return
    except ValueError:
        pass
    raise ProviderError(f"The {what} must be an https:// URL, but it is {printable(url)!r}.")


def _pause(url: str, retry_after: str) -> None:
    """Record a Retry-After header, which has a number of seconds or a date. Ignore any other value."""
    with suppress(ValueError, OverflowError):
        now = time.time()
        until = now + float(retry_after) if retry_after.isdigit() else parsedate_to_datetime(retry_after).timestamp()
        _retry_at[url] = min(until, now + MAX_PAUSE_S)


def _cause(error: BaseException) -> str:
    while not getattr(error, "errno", None) and (inner := error.__cause__ or error.__context__):
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted ({error.verify_message}); for an unknown CA, use --ca-file"
    return printable(getattr(error, "strerror", None) or str(error))
