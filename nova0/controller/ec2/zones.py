"""Maps the zone names and zone IDs that AWS users write to availability zones."""

from __future__ import annotations

import re
from string import ascii_lowercase

from nova0.controller.ec2.account import Account, invalid
from nova0.controller.hosts import zones

MIN_ALIASES = 6  # The largest region of AWS has this many zones.


def names() -> list[str]:
    return zones.names() or [zones.default_zone()]


def listed(account: Account) -> dict[str, str]:
    """Return the zone that each name selects. A name such as us-east-1b selects the second zone, or wraps around."""
    known = names()
    letters = enumerate(ascii_lowercase[: max(MIN_ALIASES, len(known))])
    return {account.region + letter: known[at % len(known)] for at, letter in letters} | {one: one for one in known}


def resolve(account: Account, name: str) -> str:
    """Return the zone that a name or a zone ID selects."""
    if zones.exists(name):
        return name
    if zone := (known := listed(account)).get(name_of(account, name)):
        return zone
    raise invalid(f"Invalid availability zone: [{name}]. The zones are {', '.join(known)}.")


def id_of(account: Account, name: str) -> str:
    """Return the ID for a zone name, such as use1-az2 for us-east-1b. Any other name is its own ID."""
    if name[:-1] != account.region or name[-1:] not in ascii_lowercase:
        return name
    short = re.sub("north|south|east|west|central", lambda word: word[0][0], account.region).replace("-", "")
    return f"{short}-az{ascii_lowercase.index(name[-1]) + 1}"


def name_of(account: Account, name_or_id: str) -> str:
    aliases = (account.region + letter for letter in ascii_lowercase if "-az" in name_or_id)
    return next((name for name in aliases if id_of(account, name) == name_or_id), name_or_id)


def shown(account: Account, id: str, zone: str | None) -> str:
    """Return the name that a resource was created with, as long as it is still in the zone that the name selected."""
    name, selected = account.record(id).data.get("zone") or (None, None)
    return name_of(account, name) if name and zone in (None, "", selected) else zone or zones.default_zone()


def members(account: Account, name: str) -> dict[str, str]:
    """Return the two members with which a resource names its zone."""
    return {"AvailabilityZone": name, "AvailabilityZoneId": id_of(account, name)}
