"""Enforces the route tables of subnets in the namespace of a router or a network.

The rules see only forwarded packets, so DHCP, DNS and the metadata address remain reachable. They check every packet,
so the removal of a route also cuts its established connections.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from nova0.host.network.firewall.nft import any_of, hook
from nova0.objects.network.route_tables import RouteTable

Chains = dict[str, list[str]]
_OUTBOUND = {"none": "drop", "outbound": "accept", "both": "accept"}
_INBOUND = {"none": "drop", "outbound": "goto only_replies", "both": "accept"}


def filters(tables: Sequence[RouteTable], networks: Mapping[str, str], exits: Iterable[str]) -> Chains:
    """Return the chains that filter traffic to and from the devices `exits`. `networks` has each other device's ID."""
    if not tables:
        return {}
    outside = any_of(f'"{name}"' for name in exits)
    base = [hook("filter", "forward", "filter - 1")]
    chains = {"route_tables": base, "only_replies": ["ct direction reply accept", "drop"]}
    base += [f"oifname {outside} goto to_outside", f"iifname {outside} goto from_outside"]
    for name, device, own, remote, verdicts, rules in (
        ("to_outside", "iifname", "saddr", "daddr", _OUTBOUND, []),
        ("from_outside", "oifname", "daddr", "saddr", _INBOUND, ["ct state related accept"]),
    ):
        for number, table in enumerate(tables):
            routes = (f"{_match(remote, one.destination)} {verdicts[one.access]}" for one in table.routes)
            chains[f"{name}{number}"] = [*routes, "drop"]
        for leg, network_id in networks.items():
            ranges = {number: table.cidr for number, table in enumerate(tables) if table.network_id == network_id}
            rules += [f'{device} "{leg}" {_match(own, cidr)} goto {name}{number}' for number, cidr in ranges.items()]
            if ranges:  # A guest without a source check must not borrow the routes of another network.
                rules.append(f'{device} "{leg}" drop')
        chains[name] = rules
    return chains


def nat_chains(tables: Sequence[RouteTable], name: str, statement: str) -> Chains:
    """Return the chain `name` and its subchains, which apply a statement to the packets that use a NAT gateway.

    The gateway's address replaces `{}` in the statement. All other packets return.
    """
    chains: Chains = {name: []}
    for number, table in enumerate(tables):
        if any(one.source for one in table.routes):
            chains[name].append(f"{_match('saddr', table.cidr)} goto {name}{number}")
            chains[f"{name}{number}"] = [
                f"{_match('daddr', one.destination)} {statement.format(one.source) if one.source else 'return'}"
                for one in table.routes
            ]
    return chains


def _match(field: str, cidr: str) -> str:
    return f"{'ip6' if ':' in cidr else 'ip'} {field} {cidr}"
