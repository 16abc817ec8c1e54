"""Serves the restarts and the failures of servers. See docs/how-to/troubleshooting.md."""

from __future__ import annotations

from typing import Any

from msgspec.structs import asdict

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import exits as service


@route("GET", "/server-exits", needs="reader", returns={"server_exits": list})
def index(request: Request) -> dict[str, Any]:
    """List the caller's servers that have exited or failed since they were last started."""
    return {"server_exits": [{"server_id": id, **asdict(one)} for id, one in service.listed(request).items()]}


@route("GET", "/servers/<server_id>/exits", needs="reader", returns={"exits": object})
def show(request: Request, server_id: str) -> dict[str, Any]:
    """Return a server's restarts, its last exit status and its failure."""
    return {"exits": asdict(service.of_server(request, server_id))}


@route("DELETE", "/servers/<server_id>/failure", needs="member", success=202, also=(409,))
def dismiss(request: Request, server_id: str) -> None:
    """End the health issue of a server that has failed and is SHUTOFF. The server stays off."""
    service.dismiss_failure(request, server_id)
