"""Maps the zone names that AWS users write to availability zones."""

from __future__ import annotations

from nova0.controller.ec2.account import Account, invalid
from nova0.controller.hosts import zones

LETTERS = "abcdef"


def names() -> list[str]:
    return zones.names() or [zones.default_zone()]


def resolve(account: Account, name: str) -> str:
    """Return the zone with this name. A name such as us-east-1b selects the second zone, or wraps around."""
    if zones.exists(name):
        return name
    known = names()
    if name[:-1] == account.region and name[-1] in LETTERS:
        return known[LETTERS.index(name[-1]) % len(known)]
    raise invalid(f"Invalid availability zone: [{name}]. The zones are {', '.join(known)}.")


def shown(account: Account, id: str, zone: str | None) -> str:
    """Return the name that a resource was created with, as long as it is still in the zone that the name selected."""
    name, selected = account.record(id).data.get("zone") or (None, None)
    return str(name if name and zone in (None, "", selected) else zone or zones.default_zone())
