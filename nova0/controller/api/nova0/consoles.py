"""The proxy of consoles: a WebSocket for whoever has a token, and pictures of screens."""

from __future__ import annotations

import logging

from nova0.config import CONF
from nova0.controller.api.http import connections
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.api.sessions import Access, Session
from nova0.controller.compute.consoles import access, tokens
from nova0.controller.db.base_table import now
from nova0.controller.errors import ApiError, Forbidden, Unimplemented
from nova0.controller.formats import validation as v

LOG = logging.getLogger(__name__)


@route(
    "GET", "/console/websocket", needs="public", success=101, raw=True, query={"token": v.secret(v.TEXT)},
    also=(401, 403, 409, 426, 429, 501, 507), returns=None,
)  # fmt: skip
def open_console(request: Request) -> Answer:
    """101 and a WebSocket with the console's bytes; 401 no such token, 403 another client's or from another site's
    page, 409 the server does not run, 426 without the upgrade, 429 too many consoles. A handshake without `Accept` is
    refused without a body."""
    from nova0 import websocket  # The controller starts faster without its libraries.

    headers = websocket.headers_of_accepting(request.header)
    if headers is None:
        why = (
            "A WebSocket is required: send 'Connection: Upgrade', 'Upgrade: websocket' and 'Sec-WebSocket-Version: 13'."
        )
        raise ApiError(426, why, headers={"Upgrade": "websocket"})
    if "binary" in (one.strip() for one in (request.header("Sec-WebSocket-Protocol") or "").split(",")):
        headers["Sec-WebSocket-Protocol"] = "binary"
    try:
        _take_over(request)
    except ApiError as error:
        if request.header("Accept"):
            raise
        # Browsers show no body here, and clients that were made for websockify take one for the console's bytes.
        return Answer(None, error.code, error.headers | {"Connection": "close"})
    return Answer(None, headers=headers)


def _take_over(request: Request) -> None:
    from nova0 import websocket

    if request.environ.get("nova0.foreign_server"):
        raise Unimplemented("This web server does not support consoles: connect directly to the controller's API port.")
    origin, connection = request.header("Origin"), connections.of(request.environ)
    given = request.query.get("token") or ""
    if origin is not None and not access.is_allowed(request.services, origin, request.header("Host") or ""):
        if request.store.read(lambda: tokens.find(given)):  # strangers have only the access log's few lines
            LOG.info("rejected a console request from origin %.100r, which is not in console.allowed_origins", origin)
        raise Forbidden("Origin: this origin is not allowed to open consoles. See the option console.allowed_origins.")
    services = request.services
    guest, token = access.connect(
        services, given, connection.address, lambda text, server_id: Access.decoded(text).check(services, server_id)
    )
    connection.known = True
    LOG.info("%s opens the %s console of server %s", connection.address, token.kind, token.server_id)
    Session(
        guest=guest,
        server_id=token.server_id,
        kind=f"{token.kind} console",
        access=Access.decoded(token.access) if token.access else None,
        timeout_s=max(token.expires_at - now(), 0.001) if CONF.consoleauth.enforce_session_timeout else None,
    ).take_over(request, websocket.for_console)


@route("GET", "/servers/<server_id>/screenshot", needs="member", gives="image/png", also=(409, 429, 501))
def screenshot(request: Request, server_id: str) -> Answer:
    """What its screen shows now."""
    picture = access.screenshot(request.services, server_id, request.context)
    return Answer(picture, headers={"Content-Type": "image/png", "Cache-Control": "no-store"})
