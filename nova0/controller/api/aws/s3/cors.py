"""Applies a bucket's CORS rules to preflight requests and to the responses of all other requests."""

from __future__ import annotations

from nova0.controller.api.aws.message import Message, Response
from nova0.controller.errors import AwsError
from nova0.controller.s3.settings import Cors, CorsRule

MAX_HEADERS = 64
_METHOD, _HEADERS = "access-control-request-method", "access-control-request-headers"
_VARY = {"Vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"}


def preflight(message: Message, granted: dict[str, str]) -> Response:
    """Answer an OPTIONS request, given the result of `response_headers`. A signature in its URL is irrelevant."""
    if not (message.headers.get("origin") and message.headers.get(_METHOD)):
        raise AwsError("BadRequest", "An OPTIONS request needs the headers Origin and Access-Control-Request-Method.")
    if "Access-Control-Allow-Origin" not in granted:
        raise AwsError("AccessForbidden", "No CORS rule of the bucket allows this origin, method and headers.", 403)
    return Response()


def response_headers(message: Message, cors: Cors | None) -> dict[str, str]:
    """Return the headers of the first rule that allows the request."""
    if cors is None:
        return {}
    origin, method = message.headers.get("origin"), message.headers.get(_METHOD, message.method)
    names = [name for one in message.headers.get(_HEADERS, "").lower().split(",") if (name := one.strip())]
    # With X-Auth-Token, the same URL would reach an OpenStack API, for which a bucket's owner cannot speak.
    if not origin or "x-auth-token" in names or len(names) > MAX_HEADERS:
        return _VARY
    for rule in cors.rule:
        pattern = next((one for one in rule.allowed_origin if _matches(one, origin)), None)
        if pattern and method in rule.allowed_method and all(_allows_header(rule, name) for name in names):
            granted = {
                "Allow-Origin": "*" if pattern == "*" else origin,
                "Allow-Credentials": "" if pattern == "*" else "true",
                "Allow-Methods": ", ".join(rule.allowed_method),
                "Allow-Headers": ", ".join(names),
                "Expose-Headers": ", ".join(rule.expose_header),
                "Max-Age": "" if rule.max_age_seconds is None else str(rule.max_age_seconds),
            }
            return _VARY | {f"Access-Control-{name}": value for name, value in granted.items() if value}
    return _VARY


def _allows_header(rule: CorsRule, name: str) -> bool:
    return any(_matches(pattern.lower(), name) for pattern in rule.allowed_header)


def _matches(pattern: str, text: str) -> bool:
    start, wildcard, end = pattern.partition("*")
    return text.startswith(start) and text[len(start) :].endswith(end) if wildcard else text == pattern
