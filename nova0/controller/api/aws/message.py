"""The request and response handling that the AWS front ends share."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import cached_property
from http import HTTPStatus
from typing import Any
from urllib.parse import parse_qsl

from nova0 import log
from nova0.controller.api import activity, authentication
from nova0.controller.api.http import connections, request_ids
from nova0.controller.auth.aws_policy.requester import Requester, RoleSession
from nova0.controller.auth.tokens import Identity
from nova0.controller.caller import Caller
from nova0.controller.db.activity.recording import recorded
from nova0.controller.db.activity.records import Work
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.services import Services
from nova0.system import atomic_file
from nova0.trace import propagation

LOG = logging.getLogger(__name__)
MAX_FIELDS = 5000
XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
_NEEDS_ESCAPE = re.compile('[&<>"\x00-\x08\x0b-\x1f\ufffe\uffff]')
_ENTITIES = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}


@dataclass
class Response:
    body: bytes | Iterable[bytes] = b""
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)


class Message:
    """An HTTP request of an AWS client. Its caller is anonymous until `authenticated` is called."""

    def __init__(self, services: Services, environ: dict[str, Any]) -> None:
        self.services, self.environ, self.method = services, environ, str(environ["REQUEST_METHOD"])
        self.request_id: str = environ.get("nova0.request_id") or request_ids.new()
        self.caller = Caller(
            context=authentication.context_of(None, self.request_id, ""), services=services, aws=Requester(environ)
        )
        self._began, self._is_traced = time.monotonic(), False
        self._recording = ExitStack()
        log.request.set({"request_id": self.request_id})

    @cached_property
    def headers(self) -> dict[str, str]:
        """Return the headers by lowercase name. Unlike WSGI's variables, they keep names with underscores."""
        fields = self.environ.get("nova0.fields") or [
            (name.removeprefix("HTTP_").replace("_", "-").lower(), value)
            for name, value in self.environ.items()
            if name.startswith(("HTTP_", "CONTENT_"))
        ]
        found: dict[str, str] = {}
        for name, value in fields:
            found[name] = f"{found[name]},{value}" if name in found else value
        return found

    @cached_property
    def query(self) -> list[tuple[str, str]]:
        return decode_form(self.environ.get("QUERY_STRING", ""))

    def authenticated(self, identity: Identity, session: RoleSession | None = None) -> None:
        traceparent = propagation.received(self.environ.get("HTTP_TRACEPARENT"))
        context = authentication.context_of(identity, self.request_id, "", traceparent)
        self.caller = Caller(
            context=context, services=self.services, identity=identity, aws=Requester(self.environ, session)
        )
        connections.of(self.environ).known = True
        ids = {"request_id": self.request_id, "project_id": context.project_id, "user_id": context.user_id}
        log.request.set(ids | {propagation.KEY: traceparent})

    def trace(self, name: str) -> None:
        """Record the request for `nova0 trace`."""
        if traces := self.services.traces:
            context, self._is_traced = self.caller.context, True
            traces.begin(self.request_id, context.project_id, context.traceparent, name, self._began)

    def record(self, action: str, subject: Subject) -> None:
        """Add the changes of the rest of this request to the activity log."""
        actor = activity.actor_of(self.caller.context)
        if session := self.caller.aws.session:
            actor = actor._replace(name=session.arn)
        work = Work(actor=actor, action=action, subject=subject, request=action, request_id=self.request_id)
        self._recording.enter_context(recorded(self.services.store, work))

    def respond(
        self,
        start_response: Callable[..., Any],
        handle: Callable[[], Response],
        render_error: Callable[[ApiError], Response],
    ) -> Iterable[bytes]:
        """Run the handler and start the WSGI response. Every exception becomes an error document."""
        try:
            if self.environ.get("nova0.disabled"):
                raise AwsError("UnsupportedOperation", "This API is disabled: see the option [aws] apis.")
            with self._recording:
                response = handle()
        except Exception as error:  # noqa: BLE001 - The client gets a document, and the log gets the traceback.
            response = render_error(_api_error(error))
        status = f"{response.status} {HTTPStatus(response.status).phrase}"
        if self._is_traced and self.services.traces:
            self.services.traces.end(self.request_id, status if response.status >= 400 else "", time.monotonic())
        body, headers = response.body, response.headers
        if isinstance(body, bytes) and response.status not in (204, 304):
            headers.setdefault("Content-Length", str(len(body)))
        start_response(status, list(headers.items()))
        return body if not isinstance(body, bytes) else [] if self.method == "HEAD" else [body]


def decode_form(text: str) -> list[tuple[str, str]]:
    """Decode a query string or a form, and keep its empty values."""
    if not text:
        return []
    try:
        pairs = parse_qsl(text, keep_blank_values=True, max_num_fields=MAX_FIELDS, errors="strict")
    except ValueError:
        raise AwsError("MalformedQueryString", f"Send at most {MAX_FIELDS} parameters, in UTF-8.") from None
    if "%00" in text or "\0" in text:
        raise AwsError("MalformedQueryString", "A parameter contains the character NUL.")
    return pairs


def escape(text: str) -> str:
    """Escape XML text. Like S3, this writes control characters as references, which only XML 1.1 allows."""
    return _NEEDS_ESCAPE.sub(lambda found: _ENTITIES.get(found[0]) or f"&#{ord(found[0])};", text)


def printable(text: str) -> str:
    """Shorten an error message that quotes a client's input, and replace its control characters."""
    return "".join(one if one.isprintable() else "?" for one in text[:1000])


def _api_error(error: Exception) -> ApiError:
    if isinstance(error, ApiError):
        return error
    if isinstance(error, StoreUnavailable):
        return ApiError(500 if isinstance(error, StoreDamaged) else 507 if error.full else 503, error.message)
    LOG.error("unexpected error", exc_info=error)
    if atomic_file.is_full(error):
        return ApiError(507, "The controller's disk is full. Nothing was changed.")
    return ApiError(500, "An unexpected error occurred. Search the controller's log for this request ID.")
