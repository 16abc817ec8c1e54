"""Which hosts may hold a router's external address; they elect one by themselves. Inside a store closure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network
from typing import Any, NamedTuple

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.sql.pages import TRUE
from nova0.controller.hosts import host_records
from nova0.controller.network import allocation
from nova0.controller.network.routing import changes, router_ports
from nova0.controller.network.routing.tables import CandidateRow, NetworkAgentRow, RouterRow
from nova0.controller.services import Hosts

MOST = 3  # of one router
_KEPT = (
    'SELECT "id", "on_link", "host" FROM "router" LEFT JOIN "router_candidate" ON "router_id" = "id" '
    'WHERE "external_network_id" = ? ORDER BY "created_at", "id", "position"'
)


@dataclass(frozen=True, kw_only=True)
class Liveness:
    """What the mesh says of hosts. One that it has not heard of is down only where `silent_is_down`: just after the
    controller's start that is every host."""

    up: frozenset[str]
    down: frozenset[str]
    evicted: frozenset[str]
    own: str | None  # the controller's machine
    silent_is_down: bool

    @classmethod
    def of(cls, hosts: Hosts, *, silent_is_down: bool = False) -> Liveness:
        """Outside a closure."""
        statuses = hosts.all()
        return cls(
            up=frozenset(one.host for one in statuses if one.alive),
            down=frozenset(one.host for one in statuses if one.status in ("down", "left", "incompatible")),
            evicted=frozenset(hosts.evicted()),
            own=next((one.host for one in statuses if one.is_own), None),
            silent_is_down=silent_is_down,
        )

    def is_down(self, host: str) -> bool:
        return host in self.down or (self.silent_is_down and host not in self.up)


class Choice(NamedTuple):
    """A router's candidates, the preferred first."""

    on_link: bool
    hosts: tuple[str, ...]


def hosts_on(network_id: str, which: Any = TRUE) -> set[str]:
    """Those that have reported a range which overlaps one of an external network's."""
    subnets = [IPv4Network(row.cidr) for row in router_ports.ipv4_subnets(network_id)]
    if not subnets:
        subnets6 = [IPv6Network(row.cidr) for row in allocation.subnets_of(network_id)]
        reported = host_records.ipv6_addresses(which).items()
        return {host for host, ips in reported if any(ip in subnet for ip in ips for subnet in subnets6)}
    found = set()
    for host, ranges in host_records.reported("ranges", which).items():
        with suppress(ValueError, TypeError):  # a record that cannot be read
            if any(IPv4Network(one, strict=False).overlaps(subnet) for one in ranges for subnet in subnets):
                found.add(host)
    return found


def due(network_id: str, on: set[str], liveness: Liveness) -> dict[str, Choice]:
    """router -> the candidates that it is to get, of those on an external network that have others. `on`: as
    `hosts_on` gave them."""
    kept: dict[str, Choice] = {}
    for id, on_link, host in DATABASE.rows(_KEPT, (network_id,)):
        kept[id] = Choice(bool(on_link), (kept[id].hosts if id in kept else ()) + ((host,) if host else ()))
    on = _willing(on - liveness.evicted)
    if not on:
        one = Choice(False, _keeper((host for had in kept.values() for host in had.hosts), liveness))
        return {id: one for id, had in kept.items() if had != one}
    first = Counter(host for had in kept.values() for host in had.hosts[:1])
    anywhere = Counter(host for had in kept.values() for host in had.hosts)
    found = {}
    for id, had in kept.items():
        hosts = [host for host in had.hosts if host in on]
        down = [host for host in hosts if liveness.is_down(host)]
        if down or len(hosts) < MOST:
            spare = sorted((on & liveness.up or on) - set(hosts), key=lambda host: (first[host], anywhere[host], host))
            replaced = down[: len(liveness.up.intersection(spare))]
            hosts = ([host for host in hosts if host not in replaced] + spare)[:MOST]
        if had != (choice := Choice(True, tuple(hosts))):
            found[id] = choice
            first.subtract(had.hosts[:1])
            first.update(hosts[:1])
            anywhere.subtract(had.hosts)
            anywhere.update(hosts)
    return found


def _willing(hosts: set[str]) -> set[str]:
    """Without those whose agent an admin has disabled, unless that leaves none."""
    return hosts - {row.host for row in NetworkAgentRow.where("NOT admin_state_up")} or hosts


def _keeper(before: Iterable[str], liveness: Liveness) -> tuple[str, ...]:
    """The host that keeps an external network which no host is on; none in a cloud without hosts."""
    known = _willing({row.host for row in HostRow.select(HostRow.host)} - liveness.evicted)
    able = {host for host in known if not liveness.is_down(host)} if known & liveness.up else known
    wished = (liveness.own, *before, *sorted(known & liveness.up), *sorted(known))
    return next(((host,) for host in wished if host in able), ())


def keep(router_id: str, choice: Choice) -> None:
    """As a new generation of the router."""
    CandidateRow.delete().where(CandidateRow.router_id == router_id).execute()
    for position, host in enumerate(choice.hosts):
        CandidateRow.create(router_id=router_id, host=host, position=position)
    RouterRow.change({"id": router_id}, on_link=choice.on_link, generation=changes.next_generation())
    changes.changed(router_id)
