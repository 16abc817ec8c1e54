"""Configures OpenID Connect providers, and signs their users in. The libraries load at the first use of a provider."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from nova0.controller.api.federation.providers import view
from nova0.controller.api.http import connections
from nova0.controller.api.identity import auth
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.auth.tokens import Identity
from nova0.controller.federation import mappings, providers
from nova0.controller.federation.oidc import admission
from nova0.controller.federation.tables import OIDC
from nova0.controller.formats import validation as v
from nova0.controller.identity.access import unauthorized

if TYPE_CHECKING:
    from nova0.controller.federation.oidc.flows import Flows

_PATH = "/NOVA0-SSO/oidc/<provider_id>"
_KEYSTONE_PATH = "/OS-FEDERATION/identity_providers/<provider_id>/protocols/<protocol_id>/auth"
_NAMES = {"type": "array", "maxItems": 32, "items": v.NAME}
_AUTH_METHODS = ["auto", "client_secret_basic", "client_secret_post"]
_SETTINGS = dict.fromkeys(("issuer", "client_id", "groups_claim", "name_claim", "label"), v.NAME) | {
    "client_secret": v.secret(v.LONG_TEXT),
    "ca": {"type": "string", "maxLength": 65536},
    "auth_method": {"enum": _AUTH_METHODS},
    "device_auth_method": {"enum": [*_AUTH_METHODS, "none"]},
    "verify_client": {"type": "boolean"},
    "scopes": _NAMES,
    "audiences": _NAMES,
}
_RESPONSE = {"code": v.secret(v.LONG_TEXT)} | dict.fromkeys(("state", "iss", "error", "error_description"), v.LONG_TEXT)
_FLOW = {"flow": v.secret({"type": "string", "maxLength": 8192})}
_FINISH = v.obj(_FLOW | {"response": v.obj(_RESPONSE)}, ["flow", "response"])
_NO_STORE = {"Cache-Control": "no-store"}
_TOKEN = {201: {"token": dict}}


@route(
    "PUT",
    _PATH,
    needs="admin",
    body=v.wrapped("provider", _SETTINGS),
    returns={"provider": dict, "redirect_uris": list, "warnings": list},
)
def configure(request: Request, provider_id: str) -> dict[str, Any]:
    """Test and store the settings of a provider. Omitted settings keep their values."""
    from nova0.controller.federation.oidc import configuration

    row, warnings = configuration.save(request, provider_id, request.body["provider"])
    uris = [_redirect_uri(url, row.id) for url in request.services.base_urls()]
    return {"provider": view(request, row), "redirect_uris": uris, "warnings": warnings}


@route("POST", f"{_PATH}/code", needs="public", returns={"url": str, "flow": str, "web_ui": str})
def start_code(request: Request, provider_id: str) -> dict[str, Any]:
    """Start a sign-in. The browser keeps `flow`, visits `url`, and returns to `web_ui`."""
    with _flows(request, provider_id) as flows:
        return flows.start_code(_redirect_uri(request.services.public_url, provider_id)) | {
            "web_ui": request.services.url("/")
        }


@route("GET", f"{_PATH}/callback", needs="public", success=303, query=_RESPONSE, returns={303: None})
def callback(request: Request, provider_id: str) -> Answer:
    """Pass the provider's response to the web UI. Each provider has its own address, which prevents mix-up attacks."""
    fragment = urlencode({"sso": provider_id} | {name: request.query.get(name) for name in request.query})
    return Answer(headers=_NO_STORE | {"Location": f"{request.services.url('/')}#{fragment}"})


@route("POST", f"{_PATH}/code/token", needs="public", success=201, body=_FINISH, returns=_TOKEN)
def finish_code(request: Request, provider_id: str) -> Answer:
    """Exchange the provider's response for an unscoped token."""
    with _flows(request, provider_id) as flows:
        return _issued(request, *flows.finish_code(**request.body))


@route("POST", f"{_PATH}/device", needs="public", returns={"url": str, "user_code": str, "interval": int, "flow": str})
def start_device(request: Request, provider_id: str) -> dict[str, Any]:
    """Start a sign-in that the user confirms at `url`. The client polls with `flow` every `interval` seconds."""
    with _flows(request, provider_id) as flows:
        return flows.start_device(_redirect_uri(request.services.public_url, provider_id))


@route(
    "POST",
    f"{_PATH}/device/token",
    needs="public",
    success=201,
    also=(202,),
    body=v.obj(_FLOW, ["flow"]),
    returns=_TOKEN | {202: {"status": str}},
)
def poll_device(request: Request, provider_id: str) -> Answer:
    """Return an unscoped token, or 202 with the status authorization_pending or slow_down."""
    with _flows(request, provider_id) as flows:
        result = flows.poll_device(request.body["flow"])
    return Answer({"status": result}, 202) if isinstance(result, str) else _issued(request, *result)


@route("GET", _KEYSTONE_PATH, needs="public", success=201, also=(401,), returns=_TOKEN)
@route("POST", _KEYSTONE_PATH, needs="public", success=201, also=(401,), returns=_TOKEN)
def with_bearer(request: Request, provider_id: str, protocol_id: str) -> Answer:
    """Exchange the access token or ID token in the Authorization header for an unscoped token."""
    request.store.read(lambda: mappings.find_protocol(provider_id, protocol_id))
    if not (found := re.fullmatch(r"(?ai)bearer ([!-~]+)", request.header("Authorization") or "")):
        raise unauthorized(request.services.public_url, "The request needs the header Authorization: Bearer TOKEN.")
    with _flows(request, provider_id) as flows:
        return _issued(request, *flows.with_bearer(protocol_id, found[1]))


@contextmanager
def _flows(request: Request, provider_id: str) -> Iterator[Flows]:
    provider = request.store.read(lambda: providers.usable(provider_id, OIDC))
    from nova0.controller.federation.oidc import claims, flows

    try:
        with admission.admitted(provider.id, connections.of(request.environ).address):
            yield flows.Flows(request, provider)
    except claims.Invalid as error:
        raise unauthorized(request.services.public_url, f"The sign-in failed: {error}.") from None


def _issued(request: Request, token: str, identity: Identity) -> Answer:
    return Answer(auth.view(request, identity), headers=_NO_STORE | {"X-Subject-Token": token})


def _redirect_uri(base_url: str, provider_id: str) -> str:
    return f"{base_url.rstrip('/')}/identity/v3/NOVA0-SSO/oidc/{quote(provider_id)}/callback"
