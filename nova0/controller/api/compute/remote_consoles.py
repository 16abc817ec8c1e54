"""The address of a server's console, and for administrators what a token of one stands for. docs/how-to/consoles.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.sessions import Access
from nova0.controller.compute.consoles import access, tokens
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v

ACTION = "/servers/<server_id>/action"
ALSO = (429, 501)
_REMOTE_CONSOLE_RESPONSE = {"remote_console": {"protocol": object, "type": object, "url": object}}
_CONSOLE_RESPONSE = {"console": {"type": object, "url": object}}


def _remote(protocols: list[str], types: list[str]) -> dict[str, Any]:
    named = {
        "protocol": {"enum": ["vnc", "spice", "rdp", "serial", *protocols]},
        "type": {"enum": ["novnc", "xvpvnc", "spice-html5", "rdp-html5", "serial", *types]},
    }
    return v.wrapped("remote_console", named, ["protocol", "type"])


def _of_type(*types: str) -> dict[str, Any]:
    return v.obj({"type": {"enum": list(types)}}, ["type"])


@route(
    "POST", "/servers/<server_id>/remote-consoles", needs="member", since="2.6", also=ALSO,
    body={
        "2.6": _remote([], []),
        "2.8": _remote(["mks"], ["webmks"]),
        "2.99": _remote(["mks"], ["webmks", "spice-direct"]),
    }, returns=_REMOTE_CONSOLE_RESPONSE,
)  # fmt: skip
def create(request: Request, server_id: str) -> dict[str, Any]:
    """novnc and serial; the other types are 400, as where Nova has them switched off."""
    protocol, wanted = request.body["remote_console"]["protocol"], request.body["remote_console"]["type"]
    url = access.address(request.services, server_id, request.context, protocol, wanted, Access.of(request).encoded())
    return {"remote_console": {"protocol": protocol, "type": wanted, "url": url}}


@route(
    "POST",
    ACTION,
    action="os-getVNCConsole",
    needs="member",
    until="2.5",
    also=ALSO,
    body=_of_type("novnc", "xvpvnc"),
    returns=_CONSOLE_RESPONSE,
)
def vnc(request: Request, server_id: str) -> dict[str, Any]:
    return _console(request, server_id, "vnc")


@route(
    "POST",
    ACTION,
    action="os-getSerialConsole",
    needs="member",
    until="2.5",
    also=ALSO,
    body=_of_type("serial"),
    returns=_CONSOLE_RESPONSE,
)
def serial(request: Request, server_id: str) -> dict[str, Any]:
    return _console(request, server_id, "serial")


@route(
    "POST",
    ACTION,
    action="os-getSPICEConsole",
    needs="member",
    until="2.5",
    body=_of_type("spice-html5"),
    returns=_CONSOLE_RESPONSE,
)
def spice(request: Request, server_id: str) -> dict[str, Any]:
    return _console(request, server_id, "spice")


def _console(request: Request, server_id: str, protocol: str) -> dict[str, Any]:
    wanted = request.body["type"]
    url = access.address(request.services, server_id, request.context, protocol, wanted, Access.of(request).encoded())
    return {"console": {"type": wanted, "url": url}}


@route("GET", "/os-console-auth-tokens/<console_token>", needs="admin", returns={"console": object})
def show_token(request: Request, console_token: str) -> dict[str, Any]:
    """Its port is 0: no console is on one."""
    found = request.store.read(lambda: tokens.find(console_token))
    if found is None:
        raise NotFound("Token not found")
    if not request.at_least("2.31"):
        raise BadRequest("The requested console type details are not accessible: use microversion 2.31 or later.")
    server = found[1]
    console = {"instance_uuid": server.uuid, "host": server.host, "port": 0, "internal_access_path": None}
    if request.at_least("2.99"):
        console["tls_port"] = None
    return {"console": console}
