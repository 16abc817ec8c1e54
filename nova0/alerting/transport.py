"""Sends a message or a heartbeat to a URL. No error text contains a part of the URL, which is a secret."""

from __future__ import annotations

import base64
import http.client
import json
import logging
import re
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit

import gevent
import msgspec
from msgspec.structs import replace

from nova0 import __version__
from nova0.alerting.message import Message
from nova0.objects.fields import one_line
from nova0.system import programs

LOG = logging.getLogger(__name__)
TIMEOUT_S = 20.0
APPRISE_TIMEOUT_S = 60.0  # This includes the start of a Python process on a busy, small machine.
WEB_SCHEMES = ("http", "https")
UNDECRYPTABLE = "the URL cannot be decrypted with the key secrets/credential.key"
CHAT_HOSTS = ("discord.com", "discordapp.com", "ntfy.sh", "chat.googleapis.com")  # They cannot show nova0's JSON.
SMALL_DOCUMENT_BYTES = 2000  # A webhook that refuses a smaller document has another reason than its size.
_IGNORED_PINGS = {  # Healthchecks.io sends these answers with the status 200.
    b"OK (not found)": "the service has no check with this URL",
    b"OK (rate limited)": "the service has ignored the request, because it gets too many",
}
_UNAVAILABLE = (408, 425, 429, 502, 503, 504)
_UNKNOWN_ISSUER = (2, 18, 19, 20, 21)  # These are results of OpenSSL's verification.
_CERTIFICATE_ADVICE = ": add the server's certificate authority to those of the controller's system"


class Outcome(msgspec.Struct, frozen=True):
    """The result of one attempt. `error` is empty after a success, and a status is that of the last refusal."""

    error: str = ""
    served: list[str] = []  # These digests stand for the recipients that have the message.
    http_status: int = 0
    smtp_status: int = 0
    is_answered: bool = False
    own_url: str = ""  # Apprise has this URL for the address that a service has handed out.
    needs_implicit_tls: bool = False

    @property
    def is_refusal(self) -> bool:
        """Return whether the service works, but has not accepted the message."""
        if self.http_status or self.smtp_status:
            return self.smtp_status >= 500 or self.http_status not in (0, *_UNAVAILABLE)
        return bool(self.error) and self.is_answered

    @property
    def blames_content(self) -> bool:
        return self.http_status in (400, 413, 414, 422) or self.smtp_status == 552


def scheme_of(url: str) -> str:
    return url.partition("://")[0].lower()


def checked(url: str, *, is_heartbeat: bool = False) -> str:
    """Return the URL to store for a new destination. Raise ValueError with a text that does not quote it."""
    if not re.match(r"[A-Za-z][A-Za-z0-9+]{0,31}://", url) or one_line(url) != url:
        raise ValueError("it must be one line that begins with a scheme, such as https:// or mailto://")
    if scheme_of(url) in ("smtp", "smtps"):
        raise ValueError("email needs mailtos://USER:PASSWORD@DOMAIN?smtp=SERVER&to=ADDRESS, or mailto:// without TLS")
    if scheme_of(url) not in WEB_SCHEMES:
        if is_heartbeat:
            raise ValueError("a heartbeat needs http:// or https://")
        if (answer := _apprise(url)).error:
            raise ValueError(answer.error)
        return f"{url}{'&' if '?' in url else '?'}mode=ssl" if answer.needs_implicit_tls else url
    try:
        parts = urlsplit(url)
        is_valid = parts.hostname and parts.hostname.encode("idna") and parts.port != 0 and " " not in url
    except ValueError:  # Its text would quote the URL.
        is_valid = False
    if not is_valid:
        raise ValueError("it needs a valid host and port, and must not contain spaces")
    if parts.hostname in CHAT_HOSTS and not is_heartbeat:
        return _apprise(url).own_url or url
    return url


def send(url: str | None, sender: str, message: Message | None, served: Sequence[str] = ()) -> Outcome:
    """Deliver a message to the recipients that are not in `served`, or a heartbeat if there is no message.

    If the service refuses the content, it gets a brief form, because its limit may be lower than is known.
    """
    if url is None:
        return Outcome(UNDECRYPTABLE)
    if message is None:
        return _call(url, None)
    if scheme_of(url) in WEB_SCHEMES:
        outcome = _call(url, document := message.document(sender))
        is_large = len(json.dumps(document)) > SMALL_DOCUMENT_BYTES
        return _call(url, message.document(sender, is_brief=True)) if outcome.blames_content and is_large else outcome
    kind = {"firing": "failure", "resolved": "success", "test": "info"}[message.status]
    notify = partial(_apprise, url, title=message.title(sender), kind=kind)
    outcome = notify(texts=(texts := message.texts()), served=served)
    if outcome.blames_content and len(texts) > 1:
        return notify(texts=message.texts(is_brief=True), served=outcome.served)
    return outcome


def _call(url: str, document: dict[str, Any] | None) -> Outcome:
    try:
        with gevent.Timeout(TIMEOUT_S, TimeoutError):
            answer = _request(url, document)
    except urllib.error.HTTPError as error:
        error.close()
        redirect = " (redirects are not followed)" * (error.code < 400)
        return Outcome(f"the server answered with HTTP status {error.code}{redirect}", http_status=error.code)
    except (OSError, ValueError, http.client.HTTPException) as error:
        return Outcome(_network_error(error.reason if isinstance(error, urllib.error.URLError) else error))
    return Outcome("" if document else _IGNORED_PINGS.get(answer.strip(), ""))


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A redirect would turn the POST into a GET, which succeeds without the message."""

    def redirect_request(self, *arguments: Any) -> None:
        return None


def _request(url: str, document: dict[str, Any] | None) -> bytes:
    """Return the beginning of the answer to a heartbeat. Nothing is read after a message, which has arrived by then."""
    parts, headers = urlsplit(url), {"User-Agent": f"nova0/{__version__}"}
    account, _, address = parts.netloc.rpartition("@")
    if account:
        credentials = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
        headers["Authorization"] = "Basic " + base64.b64encode(credentials.encode()).decode()
    if document:
        headers["Content-Type"] = "application/json"
    path = quote(parts.path + "?" * bool(parts.query) + parts.query, safe="%/?:@!$&'()*+,;=[]")
    address = address.encode("idna").decode()
    body = json.dumps(document).encode() if document else None
    request = urllib.request.Request(f"{parts.scheme}://{address}{path}", body, headers)  # noqa: S310
    with urllib.request.build_opener(_NoRedirects).open(request, timeout=TIMEOUT_S) as answer:
        return b"" if document else bytes(answer.read(64))


def _network_error(error: object) -> str:
    if isinstance(error, TimeoutError):
        return f"there was no answer within {TIMEOUT_S:g} s"
    if isinstance(error, ssl.SSLError):  # The full text of a failed verification can name the host.
        return f"the TLS connection failed ({error.reason})" + _CERTIFICATE_ADVICE * (
            getattr(error, "verify_code", 0) in _UNKNOWN_ISSUER
        )
    return f"the request failed ({getattr(error, 'strerror', None) or type(error).__name__})"


def _apprise(url: str, **order: Any) -> Outcome:
    """Run Apprise in a short-lived process, so that it takes no memory between messages."""
    command = [sys.executable, "-P", str(Path(__file__).with_name("apprise_process.py"))]
    served = list(order.get("served", ()))
    try:
        done = programs.run(command, json.dumps(order | {"url": url}), timeout_s=APPRISE_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        return Outcome(f"there was no answer within {APPRISE_TIMEOUT_S:g} s", served)
    except OSError as error:
        return Outcome(f"Apprise cannot be started ({error.strerror})", served)
    try:
        outcome = msgspec.json.decode(done.stdout, type=Outcome)
    except msgspec.DecodeError:  # Unless a signal has killed the process, this message may be the cause.
        return Outcome(f"Apprise exited with status {done.returncode}", served, is_answered=done.returncode > 0)
    advice = _CERTIFICATE_ADVICE * ("certificate verify failed" in outcome.error)
    return replace(outcome, error=_without_secrets(one_line(outcome.error), url)[:300] + advice)


def _without_secrets(text: str, url: str) -> str:
    """Hide each word of the text that also occurs in the URL, in any case."""
    rest = url.partition("://")[2]
    secret = set(re.findall(r"[0-9A-Za-z_\x80-\U0010ffff]{3,}", f"{rest} {unquote(rest)}".lower()))
    return re.sub(
        r"[0-9A-Za-z_\x80-\U0010ffff]{3,}", lambda word: "***" if word[0].lower() in secret else word[0], text
    )
