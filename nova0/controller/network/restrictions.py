"""Lets a higher layer restrict what the guests of a network can reach. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from nova0.controller.hooks import Hook
from nova0.objects.network.route_tables import RouteTable

SERVICE_VERSION = 6  # Hosts enforce the restrictions from this version on.


class Restrictions(NamedTuple):
    route_tables: tuple[RouteTable, ...] = ()
    serves_dns: bool = True


_HOOK: Hook[[Sequence[str], str | None], list[Restrictions]] = Hook("network_restrictions")


def of(network_ids: Sequence[str], router_id: str | None = None) -> Restrictions:
    """Return the restrictions of these networks, for traffic through one router or else through the host's own NAT."""
    found = [one for some in _HOOK.each(network_ids, router_id) for one in some]
    tables = tuple(table for one in found for table in one.route_tables)
    return Restrictions(tables, all(one.serves_dns for one in found))
