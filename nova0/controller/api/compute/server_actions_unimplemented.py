"""Server actions of Nova that nova0 does not do yet: each says so, by name, before anything is touched."""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn

from nova0.controller.api.compute.server_actions import PATH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances
from nova0.controller.conductor import kinds
from nova0.controller.errors import BadRequest, Gone, Unimplemented

_OF_NOVA = {  # action -> (first, last microversion it exists in, role it needs)
    "addFloatingIp": ("2.1", "2.43", "member"),
    "removeFloatingIp": ("2.1", "2.43", "member"),
    "addFixedIp": ("2.1", "2.43", "member"),
    "removeFixedIp": ("2.1", "2.43", "member"),
}
NOT_YET = {name: when for name, when in _OF_NOVA.items() if name not in kinds.server_actions()}


def _unbuilt(action: str, since: str, until: str, needs: str) -> Callable[[Request, str], None]:
    @route("POST", PATH, action=action, needs=needs, since=since, until=until, also=(501,))
    def refuse(request: Request, server_id: str) -> NoReturn:
        request.store.read(lambda: instances.get(server_id, request.context))
        raise Unimplemented(f"nova0 does not have the server action {action} yet.")

    return refuse


# where `routes_in` looks
globals().update({f"unbuilt_{action.replace('-', '_')}": _unbuilt(action, *when) for action, when in NOT_YET.items()})


@route("POST", PATH, action="resetNetwork", needs="member", also=(410,))
def reset_network(request: Request, server_id: str) -> NoReturn:
    raise Gone("resetNetwork was for a hypervisor Nova has removed.")


@route("POST", PATH, action="os-getRDPConsole", needs="member")
def rdp_console(request: Request, server_id: str) -> NoReturn:
    raise BadRequest("RDP consoles are gone: Nova removed the only driver that had them.")
