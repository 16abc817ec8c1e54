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
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit

import gevent

from nova0 import __version__
from nova0.alerting.message import Message
from nova0.objects.fields import one_line
from nova0.system import programs

LOG = logging.getLogger(__name__)
TIMEOUT_S = 20.0
APPRISE_TIMEOUT_S = 60.0  # This includes the start of a Python process on a busy, small machine.
WEB_SCHEMES = ("http", "https")
UNDECRYPTABLE = "the URL cannot be decrypted with the key secrets/credential.key"


def scheme_of(url: str) -> str:
    return url.partition("://")[0].lower()


def objection(url: str) -> str:
    """Return why a URL cannot be a destination, or "". Nothing is sent."""
    if not re.match(r"[A-Za-z][A-Za-z0-9+]{0,31}://", url) or one_line(url) != url:
        return "it must be one line that begins with a scheme, such as https:// or mailto://"
    if scheme_of(url) not in WEB_SCHEMES:
        return _apprise(url, {})
    try:
        parts = urlsplit(url)
        if parts.hostname and parts.hostname.encode("idna") and parts.port != 0 and " " not in url:
            return ""
    except ValueError:  # Its text would quote the URL.
        pass
    return "it needs a valid host and port, and must not contain spaces"


def send(url: str | None, sender: str, message: Message | None) -> str:
    """Deliver a message, or a heartbeat if there is none. Return why that failed, or ""."""
    if url is None:
        return UNDECRYPTABLE
    try:
        if message and scheme_of(url) not in WEB_SCHEMES:
            kind = {"firing": "failure", "resolved": "success", "test": "info"}[message.status]
            return _apprise(url, {"title": message.title(sender), "body": message.text(), "notify_type": kind})
        with gevent.Timeout(TIMEOUT_S, TimeoutError):
            _request(url, message.document(sender) if message else None)
    except urllib.error.HTTPError as error:
        error.close()
        return f"the server answered with HTTP status {error.code}" + " (redirects are not followed)" * (
            error.code < 400
        )
    except (OSError, ValueError, http.client.HTTPException) as error:
        return _network_error(error.reason if isinstance(error, urllib.error.URLError) else error)
    return ""


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A redirect would turn the POST into a GET, which succeeds without the message."""

    def redirect_request(self, *arguments: Any) -> None:
        return None


def _request(url: str, document: dict[str, Any] | None) -> None:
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
    urllib.request.build_opener(_NoRedirects).open(request, timeout=TIMEOUT_S).close()


def _network_error(error: object) -> str:
    if isinstance(error, TimeoutError):
        return f"there was no answer within {TIMEOUT_S:g} s"
    if isinstance(error, ssl.SSLError):  # The full text of a failed verification can name the host.
        return f"the TLS connection failed ({error.reason})"
    return f"the request failed ({getattr(error, 'strerror', None) or type(error).__name__})"


def _apprise(url: str, notification: dict[str, str]) -> str:
    """Run Apprise in a short-lived process, so that it takes no memory between messages."""
    command = [sys.executable, "-P", str(Path(__file__).with_name("apprise_process.py"))]
    try:
        done = programs.run(command, json.dumps([url, notification]), timeout_s=APPRISE_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        return f"there was no answer within {APPRISE_TIMEOUT_S:g} s"
    if done.returncode == 0:
        return ""
    return _without_secrets(one_line(done.stdout), url)[:300] or f"Apprise exited with status {done.returncode}"


def _without_secrets(text: str, url: str) -> str:
    """Hide each word of the text that also occurs in the URL, in any case."""
    rest = url.partition("://")[2]
    secret = set(re.findall(r"[0-9A-Za-z_\x80-\U0010ffff]{3,}", f"{rest} {unquote(rest)}".lower()))
    return re.sub(
        r"[0-9A-Za-z_\x80-\U0010ffff]{3,}", lambda word: "***" if word[0].lower() in secret else word[0], text
    )
