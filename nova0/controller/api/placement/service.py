"""What Placement does otherwise than the other APIs: microversions 1.0 to 1.39, its headers, what its errors say."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any
from wsgiref.handlers import format_date_time

import bottle

from nova0.controller.api import microversion, resource
from nova0.controller.api.microversion import Version
from nova0.controller.api.placement import error_body
from nova0.controller.api.resource import Route
from nova0.controller.api.service import Routes, Service
from nova0.controller.auth.tokens import Tokens
from nova0.controller.errors import ApiError
from nova0.controller.services import Services

MINIMUM = Version(1, 0)
MAXIMUM = Version(1, 39)
RANGE = {"min_version": str(MINIMUM), "max_version": str(MAXIMUM)}
_CACHE_HEADERS = Version(1, 15)
_ERROR_CODES = Version(1, 23)
_JSON = {"application/json", "application/*", "*/*"}

route = partial(resource.route, needs="admin", since=str(MINIMUM), until=str(MAXIMUM))


class PlacementService(Service):
    def __init__(self, name: str, mount: str, routes: Routes, services: Services, tokens: Tokens) -> None:
        super().__init__(name, mount, routes, services, tokens)
        self.shape = _shape

    def _negotiate(self, environ: dict[str, Any], headers: list[tuple[str, str]]) -> None:
        headers.append(("Vary", "openstack-api-version"))
        environ["nova0.version"] = _asked(environ.get("HTTP_OPENSTACK_API_VERSION", ""))
        headers.append(("OpenStack-API-Version", f"placement {environ['nova0.version']}"))

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        bottle.request.bind(environ)  # for `_shape`, also of an error before routing

        def start(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            is_empty = ("Content-Length", "0") in headers and environ["REQUEST_METHOD"] != "HEAD"
            kept = [(name, value) for name, value in headers if not (is_empty and name == "Content-Type")]
            spaced = [(name, re.sub(", ?", ", ", value) if name == "Allow" else value) for name, value in kept]
            return start_response(status, spaced, exc_info)

        return super().__call__(environ, start)

    def _respond(self, variants: list[Route], environ: dict[str, Any], params: dict[str, str]) -> bottle.HTTPResponse:
        accepted = {kind.partition(";")[0].strip().lower() for kind in (environ.get("HTTP_ACCEPT") or "*/*").split(",")}
        if environ["REQUEST_METHOD"] == "GET" and _JSON.isdisjoint(accepted):
            raise ApiError(406, "Accept: only application/json is supported.")
        response = super()._respond(variants, environ, params)
        is_trait = environ["PATH_INFO"].startswith("/traits/") and environ["REQUEST_METHOD"] != "DELETE"
        if environ["nova0.version"] >= _CACHE_HEADERS and (response.body or is_trait):
            response.set_header("Cache-Control", "no-cache")
            response.set_header("Last-Modified", format_date_time(time.time()))
        return response


def _asked(header: str) -> Version:
    """ApiError 400 malformed, 406 out of range."""
    ours = [words[1:] for part in header.lower().split(",") if (words := part.split())[:1] == ["placement"]]
    text = " ".join(ours[-1]) if ours else str(MINIMUM)
    if text == "latest":
        return MAXIMUM
    version = Version(0, 0) if re.fullmatch(r"0\.[0-9]+", text) else microversion.parse(text)
    if not MINIMUM <= version <= MAXIMUM:
        raise ApiError(
            406, f"Unacceptable version header: {text[:20]}. Supported versions are {MINIMUM} to {MAXIMUM}.", data=RANGE
        )
    return version


def _shape(error: ApiError) -> dict[str, Any]:
    environ = bottle.request.environ
    error.data = error.data | {"request_id": environ["nova0.request_id"]}
    if environ.get("nova0.version", MINIMUM) >= _ERROR_CODES:
        error.data["code"] = error.kind if error.kind.startswith("placement.") else "placement.undefined_code"
    return error_body.shape(error)
