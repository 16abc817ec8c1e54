"""Sets up the LAN, and connects servers to it. See docs/how-to/lan.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import lan as service

_TEXT = {"type": "string", "minLength": 1, "maxLength": 64}
_FIELDS = {
    "first": _TEXT,
    "last": _TEXT,
    "cidr": _TEXT,
    "dhcp": {"type": "boolean"},
    "members_choose": {"type": "boolean"},
}
_STATUS = {"lan": object, "host_ranges": list}


@route("GET", "/lan", needs="reader", returns=_STATUS)
def show(request: Request) -> dict[str, Any]:
    """Return the LAN's settings, or null if it is not set up. An administrator also gets the hosts' subnets."""
    lan, free, host_ranges = service.status(request)
    shown = lan and {
        "network_id": lan.network.id,
        "name": lan.network.name,
        "dhcp": lan.uses_dhcp,
        "cidrs": [one.cidr for one in lan.subnets],
        "ranges": [
            {"first": pool["start"], "last": pool["end"]} for one in lan.subnets for pool in one.allocation_pools
        ],
        "free": free,
        "members_choose": lan.network.members_choose_addresses,
    }
    return {"lan": shown, "host_ranges": list(map(str, host_ranges))}


@route("POST", "/lan", needs="admin", body=v.wrapped("lan", _FIELDS, []), also=(409,), returns=_STATUS)
def set_up(request: Request) -> dict[str, Any]:
    service.set_up(request, **request.body["lan"])
    return show(request)


@route("DELETE", "/lan", needs="admin", success=204, also=(404, 409))
def remove(request: Request) -> None:
    service.remove(request)


@route("GET", "/servers/<server_id>/lan", needs="reader", returns={"name": (str, None), "is_pending": bool})
def show_name(request: Request, server_id: str) -> dict[str, Any]:
    """Return the server's mDNS name. It is null and pending until a host has verified that it is unused."""
    name, is_pending = service.name_of(request, server_id)
    return {"name": name, "is_pending": is_pending}


@route("POST", "/servers/<server_id>/lan", needs="member", raw=True, also=(409,), returns={"address": (str, None)})
def connect(request: Request, server_id: str) -> dict[str, Any]:
    """Return the server's LAN address, or null if the LAN's DHCP server assigns it."""
    return {"address": service.connect(request, server_id)}


@route("DELETE", "/servers/<server_id>/lan", needs="member", success=204, also=(409,))
def disconnect(request: Request, server_id: str) -> None:
    service.disconnect(request, server_id)
