"""The two calls of Nova's former certificate API. /nova0/v1/certificates also lists and revokes."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route


@route("POST", "/os-certificates", needs="any", raw=True, returns={"certificate": object})
def create(request: Request) -> dict[str, Any]:
    from nova0.controller.pki import service

    issued = service.issue(request)
    return {"certificate": {"data": issued.certificate, "private_key": issued.private_key}}


@route("GET", "/os-certificates/root", needs="any", returns={"certificate": object})
def show_root(request: Request) -> dict[str, Any]:
    from nova0.controller.pki import service

    return {"certificate": {"data": service.root(request), "private_key": None}}
