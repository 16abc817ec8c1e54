"""The route tables that limit the traffic between a subnet and the world outside the cloud."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address, ip_network
from typing import Literal

import msgspec

from nova0.objects.fields import Cidr, Ipv4, Uuid


class ExternalRoute(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """States in which directions connections with a range of outside addresses may be opened."""

    destination: Cidr
    access: Literal["none", "outbound", "both"] = "none"
    source: Ipv4 | None = None  # Outbound connections use this floating IP of the router, which is a NAT gateway's.


class RouteTable(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The first matching route decides, and a packet without a route is dropped.

    Either all subnets of a network have a table, or none has.
    """

    network_id: Uuid
    cidr: Cidr
    routes: tuple[ExternalRoute, ...] = ()


def route_between(tables: Iterable[RouteTable], inside: str, outside: str) -> ExternalRoute | None:
    """Return the route that applies between a guest's address and an outside one, or None if no table applies."""
    for table in tables:
        if ip_address(inside) in ip_network(table.cidr):
            matching = (one for one in table.routes if ip_address(outside) in ip_network(one.destination))
            return next(matching, ExternalRoute(destination=str(ip_network(outside))))
    return None
