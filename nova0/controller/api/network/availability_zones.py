"""One zone for networks and routers: every host can carry each."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route

RESOURCE = Resource(
    name="availability_zone",
    path="availability_zones",
    title="Availability zone",
    extensions={
        "availability_zone": ("Availability Zone", "The availability zone extension."),
        "availability_zone_filter": ("Availability Zone Filter", "Filters zones by name, resource and state."),
        "network_availability_zone": ("Network Availability Zone", "Zones and zone hints for networks."),
        "router_availability_zone": ("Router Availability Zone", "Zones and zone hints for routers."),
    },
)


@route(
    "GET",
    "/availability_zones",
    needs="any",
    query=listing.query("resource", "state"),
    query_strict="2.1",
    returns={"availability_zones": list},
)
def index(request: Request) -> dict[str, Any]:
    zones = [{"name": "nova", "resource": kind, "state": "available"} for kind in ("network", "router")]
    return {"availability_zones": listing.among(request, zones)}
