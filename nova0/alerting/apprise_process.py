"""Checks a URL with Apprise, and sends one notification to it. This file runs as a program.

The input is a JSON object with `url`, and for a notification also `title`, `texts`, `kind` and `served`. The output has
the fields of `transport.Outcome`.
"""

from __future__ import annotations

import errno
import hashlib
import json
import logging
import os
import re
import smtplib
import ssl
import sys
from collections import Counter
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

TITLE_MARKUP_BYTES = 16  # A service without titles gets the title as a heading of the text.


def _refuse_private_files(event: str, arguments: tuple[Any, ...]) -> None:
    """Keep a URL's `template` or `keyfile` from naming the cloud's keys. Administrators need not be root here."""
    if event != "open" or isinstance(arguments[0], int):
        return
    path = Path(os.fsdecode(arguments[0])).resolve()
    if path.exists() and not any(path.is_relative_to(os.path.realpath(one)) for one in sys.path if one):
        is_public = path.stat().st_mode & 0o004 and all(one.stat().st_mode & 0o001 for one in path.parents)
        if not is_public or path.is_relative_to("/proc"):
            raise PermissionError(errno.EACCES, "a destination can use only files that every user may read")


class _Reasons(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Apprise logs the cause of a connection error only at the debug level."""
        text = record.getMessage()
        if record.levelno >= logging.WARNING:
            self.lines.append(text)
        elif text.startswith("Socket Exception: "):
            cause = re.search(r"\[(?:Errno -?[0-9]{1,4}|SSL: [A-Z_]{1,80})\] ([A-Za-z ]{1,80})", text)
            self.lines.append(f"({cause[1].strip() if cause else text.partition(': ')[2]})")


class _Recipients:
    """Remembers who has the message. Apprise does that only within one process, and not for the copies of an email."""

    def __init__(self, url: str, served: list[str]) -> None:
        self.served, self._salt = set(served), url
        self._pieces = Counter[str]()  # With overflow=split, a recipient gets several pieces.

    def is_delivered(self, key: object, per_message: bool = False) -> bool:
        self._pieces[repr(key)] += not per_message
        return self._digest(key) in self.served

    def mark_delivered(self, key: object, per_message: bool = False) -> None:
        if type(key) is not object:  # That key stands for all recipients.
            self.served.add(self._digest(key))

    def _digest(self, key: object) -> str:
        return hashlib.sha256(repr((self._salt, key, self._pieces[repr(key)])).encode()).hexdigest()[:16]


def _observe_http(result: dict[str, Any]) -> None:
    """Record the answers, and make `requests` trust the system's certificate authorities besides its own."""
    from requests.adapters import HTTPAdapter

    def send(self: Any, *arguments: Any, **options: Any) -> Any:
        result["is_answered"] = False
        answer = plain_send(self, *arguments, **options)
        result["is_answered"] = True
        if answer.status_code >= 400:
            result["http_status"] = answer.status_code
        return answer

    def load_verify_locations(self: ssl.SSLContext, *arguments: Any, **options: Any) -> None:
        plain_load(self, *arguments, **options)
        self.set_default_verify_paths()

    plain_send, plain_load = HTTPAdapter.send, ssl.SSLContext.load_verify_locations
    HTTPAdapter.send = send  # type: ignore[method-assign]
    ssl.SSLContext.load_verify_locations = load_verify_locations  # type: ignore[method-assign]


def _observe_smtp(result: dict[str, Any], recipients: _Recipients) -> None:
    """Skip the addresses that have the message, and record those that accept it."""

    def sendmail(self: smtplib.SMTP, sender: str, addresses: list[str], *arguments: Any) -> Any:
        if not (wanted := [one for one in addresses if not recipients.is_delivered(one)]):
            return {}
        try:
            refused = plain_sendmail(self, sender, wanted, *arguments)
        except smtplib.SMTPRecipientsRefused as error:
            refused = dict.fromkeys(wanted, (421, b"")) | error.recipients  # With 421, the server hangs up early.
        except smtplib.SMTPResponseException as error:
            refused = dict.fromkeys(wanted, (error.smtp_code, b""))
        for address in wanted:
            if address in refused:
                result["smtp_status"] = refused[address][0]
            else:
                recipients.mark_delivered(address)
        return refused

    plain_sendmail = smtplib.SMTP.sendmail
    smtplib.SMTP.sendmail = sendmail  # type: ignore[assignment,method-assign]


def _notify(service: Any, order: dict[str, Any], result: dict[str, Any]) -> bool:
    import apprise

    recipients, title, texts = _Recipients(order["url"], order["served"]), order["title"], order["texts"]
    _observe_http(result)
    if hasattr(service, "smtp_host"):
        _observe_smtp(result, recipients)
    else:
        service.is_delivered, service.mark_delivered = recipients.is_delivered, recipients.mark_delivered
    if not _has_option(order["url"], "overflow"):
        service.overflow_mode, limit = apprise.OverflowMode.TRUNCATE, service.body_maxlen - TITLE_MARKUP_BYTES
        if service.title_maxlen <= 0 or service.overflow_amalgamate_title:
            limit -= len(title.encode())
        texts = [one for one in texts if len(one.encode()) <= limit] or texts[-1:]
    service.retry = 0  # The caller repeats the attempt.
    is_sent = apprise.Apprise(service).notify(texts[0], title, notify_type=order["kind"], body_format="text")
    result["served"] = sorted(recipients.served)
    return bool(is_sent)


def _has_option(url: str, name: str) -> bool:
    return any(one.lower().startswith(f"{name}=") for one in url.partition("?")[2].split("&"))


def _run(order: dict[str, Any]) -> dict[str, Any]:
    import apprise

    url, logger, result = order["url"], logging.getLogger("apprise"), dict[str, Any]()
    logger.setLevel(logging.DEBUG)
    logger.addHandler(reasons := _Reasons())
    sys.dont_write_bytecode = True
    sys.addaudithook(_refuse_private_files)
    service: Any = apprise.Apprise.instantiate(url, asset=apprise.AppriseAsset(app_id="nova0", app_desc="nova0"))
    if service is None or ("texts" in order and not _notify(service, order, result)):
        return result | {"error": " ".join(reasons.lines) or "Apprise gave no reason"}
    if "texts" in order:
        return {}
    is_smtps = hasattr(service, "smtp_host") and service.port == 465 and not _has_option(url, "mode")
    return {"own_url": service.url(), "needs_implicit_tls": is_smtps}


if __name__ == "__main__":
    with redirect_stdout(sys.stderr):
        outcome = _run(json.load(sys.stdin))
    print(json.dumps(outcome))
