"""Secrets and their payloads."""

from __future__ import annotations

import base64
from typing import Any

from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import search, views
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import seconds_of
from nova0.controller.secrets import service

TEXT, BINARY = "text/plain", "application/octet-stream"
CONTENT_TYPES = (BINARY, TEXT, "application/pkcs8", "application/pkix-cert")
_COLUMNS = {
    "name": v.or_null(v.TEXT),
    "secret_type": {"enum": ["symmetric", "public", "private", "passphrase", "certificate", "opaque", None]},
    "algorithm": v.or_null(v.TEXT),
    "mode": v.or_null(v.TEXT),
    "bit_length": {"type": ["integer", "null"], "minimum": 1, "maximum": 32767},
}
_TRANSPORT_KEYS = {
    "transport_key_needed": v.missing("transport keys", "false"),
    "transport_key_id": v.missing("transport keys"),
    "trans_wrapped_session_key": v.missing("transport keys"),
}
_CREATE = v.obj(
    {
        **_COLUMNS,
        **_TRANSPORT_KEYS,
        "expiration": v.or_null(v.TIME),
        # No body can exceed this length, so no validation error repeats a payload.
        "payload": v.secret({"type": ["string", "null"], "maxLength": bodies.JSON_MOST_BYTES}),
        "payload_content_type": v.or_null(v.TEXT),
        "payload_content_encoding": v.or_null(v.TEXT),
    }
)


@route("POST", "/secrets", needs="member", success=201, body=_CREATE, returns={"secret_ref": str})
def create(request: Request) -> Answer:
    body, payload = {key: value for key, value in request.body.items() if value is not None}, None
    if "payload" in body:
        encoding = body.get("payload_content_encoding", "")
        payload = _decoded(body["payload"].encode(), _content_type(body.get("payload_content_type", ""), 400), encoding)
        if payload.content_type != TEXT and encoding.lower() != "base64":
            raise BadRequest("A binary payload needs the payload_content_encoding base64.")
    expires_at = seconds_of(body["expiration"]) if "expiration" in body else None
    return views.created(request, "secret", service.create(request, payload, expires_at, **v.known(body, _COLUMNS)))


@route("GET", "/secrets", query=search.SECRETS_QUERY, returns={"secrets": list, "total": int})
def index(request: Request) -> dict[str, Any]:
    return views.page_of_rows(request, "secrets", search.secrets(request), search.order(request))


@route("GET", "/secrets/<id>", query=_TRANSPORT_KEYS)
def show(request: Request, id: str) -> dict[str, Any]:
    row = views.find(request, id)
    if {"application/json", "application/*", "*/*"}.isdisjoint(_accepted(request)):
        raise ApiError(406, "This URL returns only JSON. Append /payload to read the payload.")
    return views.view(request, row)


@route(
    "PUT",
    "/secrets/<id>",
    needs="member",
    success=204,
    also=(408, 413, 415),
    query=_TRANSPORT_KEYS,
    raw=True,
    content_types=CONTENT_TYPES,
)
def upload(request: Request, id: str) -> None:
    content_type = _content_type(request.environ.get("CONTENT_TYPE") or "", 415)
    data = bodies.read_bytes(request.environ)
    service.set_payload(request, id, _decoded(data, content_type, request.header("Content-Encoding") or ""))


@route("GET", "/secrets/<id>/payload", needs="member", gives="*/*", query=_TRANSPORT_KEYS)
def payload(request: Request, id: str) -> Answer:
    data, stored = service.payload_of(request, id)
    for accepted in _accepted(request):
        content_type = stored if accepted == "*/*" else accepted
        if content_type in CONTENT_TYPES and (content_type != TEXT or _is_text(data)):
            return Answer.private(data, is_text=content_type == TEXT)
    raise ApiError(406, f"The payload is not available in this format. Send the header Accept: {stored}.")


@route("DELETE", "/secrets/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)


def _accepted(request: Request) -> list[str]:
    return [one.partition(";")[0].strip().lower() for one in (request.header("Accept") or "*/*").split(",")]


def _content_type(text: str, status: int) -> str:
    found = text.lower().replace(" ", "").removesuffix(";charset=utf-8")
    if found not in CONTENT_TYPES:
        raise ApiError(status, f"The content type of the payload must be one of {', '.join(CONTENT_TYPES)}.")
    return found


def _decoded(data: bytes, content_type: str, encoding: str) -> service.Payload:
    if content_type == TEXT:
        if encoding or not _is_text(data):
            raise BadRequest("A text/plain payload must be UTF-8 without a content encoding.")
    elif encoding.lower() == "base64":
        try:
            data = base64.b64decode(data.translate(None, b" \t\r\n"), validate=True)
        except ValueError:
            raise BadRequest("The payload is not valid base64.") from None
    elif encoding.lower() not in ("", "binary"):
        raise BadRequest("The content encoding of the payload must be base64.")
    return service.Payload(data, content_type)


def _is_text(data: bytes) -> bool:
    return data.decode(errors="ignore").encode() == data
