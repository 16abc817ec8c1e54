"""Server actions that Nova has taken away: each says so."""

from __future__ import annotations

from typing import NoReturn

from nova0.controller.api.compute.server_actions import PATH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import BadRequest, Gone


@route("POST", PATH, action="resetNetwork", needs="member", also=(410,))
def reset_network(request: Request, server_id: str) -> NoReturn:
    raise Gone("resetNetwork is not supported: Nova removed the only driver that implemented it.")


@route("POST", PATH, action="os-getRDPConsole", needs="member")
def rdp_console(request: Request, server_id: str) -> NoReturn:
    raise BadRequest("RDP consoles are not supported: Nova removed the only driver that provided them.")
