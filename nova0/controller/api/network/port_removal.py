"""Deleting a port. That of a server is taken from its guest first: else its address could be given twice."""

from __future__ import annotations

from nova0.controller.api.network import if_match
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.network.service import port_removal as service


@route("DELETE", "/ports/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
