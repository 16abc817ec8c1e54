"""Who is asking: a token becomes a RequestContext, and a route's need is held against its roles."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from nova0.controller.api.http import connections
from nova0.controller.api.http.connections import GaveWay
from nova0.controller.auth import stack_accounts
from nova0.controller.auth.attempts import Attempt, TooMany
from nova0.controller.auth.tokens import Identity, TokenInvalid, Tokens
from nova0.controller.cells.child import access as parent_access
from nova0.controller.cells.parent.client import TOKEN_PREFIX
from nova0.controller.context import RequestContext
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError
from nova0.controller.identity.access import unauthorized
from nova0.controller.specs import registry

if TYPE_CHECKING:
    from nova0.controller.api.request import Request

_PARTS_MOST = 12  # of a path that a rule can fit


def identify(environ: dict[str, Any], tokens: Tokens, public_url: str, store: Store | None = None) -> Identity:
    """Return the holder of X-Auth-Token, or raise ApiError 401. With `store`, the holder may be this cell's parent.

    Raise Forbidden if the holder is the account of a Heat stack, and the request is not among its few calls.
    """
    text = environ.get("HTTP_X_AUTH_TOKEN", "").strip()
    if not text:
        raise unauthorized(public_url)
    try:
        if store and text.startswith(TOKEN_PREFIX):
            return parent_access.authenticate(store, text, environ["nova0.path"])
        identity = tokens.validate(text)
    except TokenInvalid:
        raise unauthorized(public_url) from None
    if stack_accounts.is_stack_account(identity.user_id, identity.user_domain[0]):
        stack_accounts.check_call(environ["REQUEST_METHOD"], environ["nova0.path"])
    return identity


def check_access_rules(
    identity: Identity, service: str, method: str, path: str, public_url: str, sensitive: tuple[str, ...] = ()
) -> None:
    """Raise ApiError 401 if the caller's application credential has access rules, and none allows this call.

    A rule's path may omit the name of the service. Users take a wildcard rule for GET to be read-only, so a route with
    `sensitive` segments also needs a rule that names one of them, or a rule that allows a POST to the same path.
    """
    if not (rules := identity.credential.access_rules if identity.credential else []):
        return
    paths = {path, path.removeprefix(f"/{service}")}
    named = (service, *registry.apis()[service].aliases)

    def patterns(method: str) -> list[str]:
        ours = (rule["path"] for rule in rules if rule["service"] in named and rule["method"] == method)
        return [pattern for pattern in ours if any(_fits(pattern, one) for one in paths)]

    refusal = f"No access rule of this application credential allows {service} {method} {path}."
    if not (fitting := patterns(method)):
        raise unauthorized(public_url, refusal)
    if sensitive and not any(word in one.split("/") for one in fitting for word in sensitive) and not patterns("POST"):
        raise unauthorized(
            public_url,
            f"{refusal} The call enters a server or returns a secret, so it needs a rule whose path names "
            f"{sensitive[0]!r}, or a second rule for POST.",
        )


def _fits(pattern: str, path: str) -> bool:
    """`*` and `{name}` stand for one part of the path, `**` for any number."""
    parts = path.split("/")
    ends = {0} if len(parts) <= _PARTS_MOST else set()
    for word in pattern.rstrip("/").split("/"):
        if not ends:
            break
        if word == "**":
            ends = set(range(min(ends), len(parts) + 1))
        else:
            is_any = word == "*" or (word.startswith("{") and word.endswith("}"))
            ends = {at + 1 for at in ends if at < len(parts) and (is_any or parts[at] == word)}
    return len(parts) in ends


@contextmanager
def judged(request: Request, account: str) -> Iterator[Attempt]:
    """Around the look at a secret that proves `account`: see Attempts.judged."""
    connection = connections.of(request.environ)
    try:
        with request.services.attempts.judged(account, connection.address, connection.wait) as attempt:
            yield attempt
    except GaveWay:
        raise ApiError(
            503, "Too many connections are waiting. Retry the request.", headers={"Retry-After": "1"}
        ) from None


def too_many(error: TooMany) -> ApiError:
    seconds = math.ceil(error.retry_after_s)
    message = f"Too many login attempts are in progress; try again in {seconds} s."
    return ApiError(429, message, headers={"Retry-After": str(seconds)})


def context_of(
    identity: Identity | None, request_id: str, global_request_id: str, traceparent: str = ""
) -> RequestContext:
    if identity is None:
        return RequestContext(request_id=request_id, global_request_id=global_request_id, traceparent=traceparent)
    return RequestContext(
        request_id=request_id,
        global_request_id=global_request_id,
        user_id=identity.user_id,
        user_name=identity.user_name,
        project_id=identity.project_id or "",
        project_name=identity.project_name or "",
        roles=identity.effective_roles,
        traceparent=traceparent,
    )
