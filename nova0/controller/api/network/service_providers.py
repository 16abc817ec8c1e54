"""Who provides the services of networks: nova0's own hosts route, and there is no other to choose."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route

RESOURCE = Resource(
    name="service_provider",
    path="service-providers",
    title="Service provider",
    extensions={"service-type": ("Neutron Service Type Management", "Lists router service providers.")},
)
_ROUTERS = {"service_type": "L3_ROUTER_NAT", "name": "nova0", "default": True}


@route(
    "GET",
    "/service-providers",
    query=listing.FIELDS | dict.fromkeys(_ROUTERS, listing.TEXT),
    query_strict="2.1",
    returns={"service_providers": list},
)
def index(request: Request) -> dict[str, Any]:
    return {"service_providers": listing.among(request, [_ROUTERS])}
