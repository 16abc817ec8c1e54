"""Forwards the Orchestration API to Heat, which also applies its own policy and validation."""

from __future__ import annotations

import http.client
import re
import socket
from collections import Counter
from contextlib import closing
from typing import Any
from urllib.parse import parse_qs, quote, urlsplit

from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.auth import stack_accounts
from nova0.controller.errors import ApiError, BadRequest, Forbidden, NotFound
from nova0.controller.heat import sandbox, service

TIMEOUT_S = 120.0
MAX_RESPONSE_BYTES = 64 << 20
MAX_REQUESTS, MAX_REQUESTS_PER_PROJECT = 128, 32
_PATH, _STATUSES = "/v1/<path:path>", (201, 202, 204, 302)
_NOT_UPDATES = re.compile(r"[^/]+/(software_deployments/[^/]+|stacks/[^/]+/[^/]+/(preview|resources/[^/]+))")
_RETRY = {"Retry-After": "5"}
_in_progress = Counter[str]()


@route("GET", "/", needs="public", success=300, also=(404,))
@route("GET", "/v1", needs="public", success=300, also=(404,))
def versions(request: Request) -> dict[str, Any]:
    """List the versions of the Orchestration API."""
    _status(request)
    links = [{"rel": "self", "href": f"{request.prefix}/v1/"}]
    return {"versions": [{"id": "v1.0", "status": "CURRENT", "links": links}]}


@route("GET", _PATH, needs="any", raw=True, also=_STATUSES)
@route("POST", _PATH, needs="any", raw=True, also=_STATUSES)
@route("PUT", _PATH, needs="any", raw=True, also=_STATUSES)
@route("PATCH", _PATH, needs="any", raw=True, also=_STATUSES)
@route("DELETE", _PATH, needs="any", raw=True, also=_STATUSES)
def forward(request: Request, path: str) -> Answer:
    """Call Heat. OpenStack's reference of the Orchestration API describes the paths and bodies."""
    if _status(request) != "running":
        raise ApiError(
            503, "Heat is not running. Retry, or ask an administrator to run `nova0 doctor`.", headers=_RETRY
        )
    project_id, method = request.project_id, request.environ["REQUEST_METHOD"]
    _authorize(request, method, path)
    body = bodies.read_bytes(request.environ)
    if _in_progress[project_id] >= MAX_REQUESTS_PER_PROJECT or _in_progress.total() >= MAX_REQUESTS:
        raise ApiError(429, "Too many requests to Heat are in progress. Retry the request.", headers=_RETRY)
    _in_progress[project_id] += 1
    try:
        return _exchange(request, method, f"/v1/{quote(path)}", body)
    except (OSError, http.client.HTTPException):
        raise ApiError(503, "Heat did not answer. Check the result of the request before you retry.") from None
    finally:
        _in_progress[project_id] -= 1
        if not _in_progress[project_id]:
            del _in_progress[project_id]


def _authorize(request: Request, method: str, path: str) -> None:
    """Raise ApiError if a request could make Heat act with rights that the caller lacks."""
    who = request.who
    if "_method" in parse_qs(request.environ["QUERY_STRING"]):  # Heat would use it instead of the checked method.
        raise BadRequest("The parameter _method is not supported. Send the request with that method.")
    if method in ("GET", "HEAD") or (method, path) == ("POST", f"{request.project_id}/stacks/preview"):
        return
    # Heat's policy would let a reader signal a resource and check a stack.
    if "member" not in who.effective_roles and not stack_accounts.is_stack_account(who.user_id, who.user_domain[0]):
        raise Forbidden("Only a member of the project can change or signal a stack.")
    if who.credential and (method, path) == ("POST", f"{request.project_id}/stacks"):
        raise Forbidden(
            "An application credential cannot create a stack, because Heat needs a trust. "
            "Sign in with a password or with OpenID Connect."
        )
    is_update = method in ("PUT", "PATCH") and not _NOT_UPDATES.fullmatch(path)
    if is_update and who.credential and who.credential.access_rules:
        raise Forbidden(
            "An application credential with access rules cannot update a stack, because the rules do not apply to "
            "the work that follows a signal. Use a credential without access rules."
        )


def _status(request: Request) -> str:
    if (status := request.store.read(service.current).status) == "disabled":
        raise NotFound("The Orchestration API is disabled. An administrator can run `nova0 addon enable heat`.")
    return status


def _exchange(request: Request, method: str, path: str, body: bytes) -> Answer:
    public, query = urlsplit(request.prefix), quote(request.environ["QUERY_STRING"], "%&=+", "latin-1")
    headers = {
        "Host": public.netloc,
        "X-Forwarded-Proto": public.scheme,
        "X-Forwarded-Prefix": public.path,
        "X-Auth-Token": request.header("X-Auth-Token") or "",
        "X-OpenStack-Request-Id": request.context.request_id,
        "Accept": "application/json",
        "Content-Type": "application/json",
    }
    with closing(http.client.HTTPConnection("heat")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(TIMEOUT_S)
        connection.sock.connect(str(request.services.state_dir / sandbox.API_SOCKET))
        connection.request(method, f"{path}?{query}", body, headers)
        with connection.getresponse() as response:
            if len(data := response.read(MAX_RESPONSE_BYTES + 1)) > MAX_RESPONSE_BYTES:
                raise ApiError(413, "Heat's response is too large. Request fewer items with the parameter limit.")
            if response.length:
                raise http.client.IncompleteRead(data)
    # The web UI has the same origin, so a browser must never render a response as a page.
    shown = {"Content-Type": "application/json", "X-Content-Type-Options": "nosniff"}
    location = response.getheader("Location")
    return Answer(data, response.status, shown | ({"Location": location} if location else {}))
