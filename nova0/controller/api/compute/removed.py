"""Calls Nova has taken away: 410 at every version, so that old programs learn it is no fault of theirs."""

from __future__ import annotations

from typing import NoReturn

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import Gone

_REMOVED = {  # collection -> what took its place
    "os-agents": "nothing",
    "os-cells": "/nova0/v1/cells",
    "os-certificates": "/nova0/v1/certificates, except for creating one and showing the root",
    "os-cloudpipe": "nothing",
    "os-fixed-ips": "the network service",
    "os-floating-ip-dns": "a DNS service",
    "os-floating-ips-bulk": "the network service",
    "os-fping": "nothing",
    "os-security-group-default-rules": "the network service",
}


def removed(request: Request, rest: str = "") -> NoReturn:
    """At every path of a removed collection."""
    collection = request.path.strip("/").split("/")[0]
    instead = _REMOVED.get(collection, "nothing")
    raise Gone(
        f"{collection} was removed from this API and replaced by {instead}. This resource is no longer available. No "
        "forwarding address is given."  # the words clients look for
    )


for _collection in _REMOVED:
    for _method in ("GET", "POST", "PUT", "DELETE"):
        if (_method, _collection) != ("POST", "os-certificates"):
            route(_method, f"/{_collection}", needs="any", also=(410,))(removed)
        route(_method, f"/{_collection}/<rest:path>", needs="any", also=(410,))(removed)


@route("GET", "/servers/<server_id>/os-virtual-interfaces", needs="any", until="2.43", also=(410,))
def virtual_interfaces(request: Request, server_id: str) -> NoReturn:
    raise Gone("os-virtual-interfaces was removed from this API; see os-interface.")


@route("GET", "/servers/<server_id>/consoles", needs="any", also=(410,))
@route("POST", "/servers/<server_id>/consoles", needs="any", also=(410,))
@route("GET", "/servers/<server_id>/consoles/<console_id>", needs="any", also=(410,))
@route("DELETE", "/servers/<server_id>/consoles/<console_id>", needs="any", also=(410,))
def consoles(request: Request, server_id: str, console_id: str = "") -> NoReturn:
    raise Gone("The legacy consoles API was removed; use remote-consoles.")
