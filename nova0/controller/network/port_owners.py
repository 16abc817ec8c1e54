"""Lists the devices other than servers and routers that services connect to networks."""

from __future__ import annotations

from functools import cache

from nova0.controller.specs import registry


@cache
def nouns() -> dict[str, str]:
    """Return the noun of each declared device owner."""
    return {owner.name: owner.noun for spec in registry.specs() for owner in spec.port_owners}


@cache
def appliances() -> frozenset[str]:
    """Return the device owners that `PortOwner.is_appliance` describes."""
    return frozenset(owner.name for spec in registry.specs() for owner in spec.port_owners if owner.is_appliance)
