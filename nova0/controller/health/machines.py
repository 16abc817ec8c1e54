"""Checks the hosts, the other controllers and the standby."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import msgspec
from msgspec.structs import asdict

from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records, shutdowns
from nova0.controller.services import Services
from nova0.mesh.bus import Status
from nova0.objects.host import INCOMPATIBLE_VERSION, Trouble
from nova0.system import clock

BOOT_GRACE_S = 120.0  # After the controller's start, a host has this long to appear.
RETURN_WITHIN_S = 1800.0  # A host that was shut down with servers or volumes has this long to come back.
_LOAD = """
    SELECT (SELECT count(*) FROM instance WHERE host = ? AND deleted_at IS NULL),
        (SELECT count(*) FROM volume WHERE host = ?)
"""


def incompatible(services: Services) -> list[Issue]:
    """Return one issue for each host whose version cannot work with this controller."""
    return [
        Issue(
            one.host,
            INCOMPATIBLE_VERSION,
            one.incompatibility,
            key="incompatible",
            title=f"Host {one.host} cannot be managed: its version is incompatible",
        )
        for one in services.hosts.all()
        if one.incompatibility
    ]


def unreachable(services: Services) -> list[Issue]:
    """Return an issue for each host that has failed, or that has servers or volumes and is fenced or stays off."""
    statuses = {one.host: one for one in services.hosts.all()}

    def has_failed(host: str) -> bool:
        status = statuses[host].status if host in statuses else Status.UNKNOWN
        return status == Status.DOWN or (status == Status.UNKNOWN and clock.uptime_s() > BOOT_GRACE_S)

    def stays_off(host: str) -> bool:
        age_s = statuses[host].age_s if host in statuses else None
        return (clock.uptime_s() if age_s is None else age_s) > RETURN_WITHIN_S

    def transaction() -> list[Issue]:
        found, stopped = [], shutdowns.recorded()
        for row in HostRow.where("TRUE ORDER BY host", names=("host", "disabled", "forced_down")):
            is_away = stays_off(row.host) if row.host in stopped else has_failed(row.host)
            if not row.forced_down and (row.disabled or not is_away):
                continue
            [(servers, volumes)] = DATABASE.rows(_LOAD, (row.host, row.host))
            load = f"{servers} server{'s' * (servers != 1)} and {volumes} volume{'s' * (volumes != 1)}"
            if not row.forced_down and row.host not in stopped:
                remedy = f"start it and its nova0; if it is lost, power it off and run `nova0 fence {row.host}`"
                title = f"Host {row.host} is down, with {load}"
                found.append(Issue(row.host, f"the host is down, with {load}", remedy, key="down", title=title))
            elif not row.forced_down and (servers or volumes):
                remedy = f"start it, or run `openstack compute service set --disable {row.host} nova-compute`"
                found.append(
                    Issue(
                        row.host,
                        f"the host has not returned from its shutdown, with {load}",
                        remedy,
                        key="not returned",
                        title=f"Host {row.host} has not returned from its shutdown, with {load}",
                    )
                )
            elif servers or volumes:
                remedy = "evacuate or restore them (docs/how-to/backup.md), delete them, or bring the host back"
                what, title = f"the host is fenced, but still has {load}", f"Host {row.host} is fenced, with {load}"
                found.append(Issue(row.host, what, remedy, key="fenced", title=title))
        return found

    return services.store.read(transaction)


def awaits_hosts(services: Services) -> bool:
    """Return whether the controller has just started and has not heard from every host yet."""
    if clock.uptime_s() > BOOT_GRACE_S:
        return False
    heard = {one.host for one in services.hosts.all() if one.status != Status.UNKNOWN}
    rows = services.store.read(lambda: HostRow.where("NOT disabled AND NOT forced_down", names=("host",)))
    return any(row.host not in heard for row in rows)


def redundancy(services: Services) -> list[Issue]:
    """Return the conditions that reduce the protection against the loss of a controller."""
    problems = services.mesh.redundancy().problems() if services.mesh else []
    return [Issue(**asdict(one)) for one in problems]


def api_listener(services: Services) -> list[Issue]:
    """Return an issue while this controller cannot open the ports of the API."""
    problem = services.mesh.api_problem() if services.mesh else None
    return [Issue(**asdict(problem))] if problem else []


def reported(services: Services) -> list[Issue]:
    """Return what the hosts could not repair. A host can report only on the servers that are placed on it."""

    def transaction() -> list[Issue]:
        found = list(_reports())
        named = InstanceRow.uuid.in_([one.server for one in found if one.server])
        placed = set(
            InstanceRow.select(InstanceRow.uuid, InstanceRow.host)
            .where(named, InstanceRow.deleted_at.is_null())
            .tuples()
        )
        return [one for one in found if not one.server or (one.server, one.host) in placed]

    return services.store.read(transaction)


def _reports() -> Iterator[Issue]:
    for host, troubles in host_records.reported("troubles").items():
        with suppress(msgspec.MsgspecError):  # `nova0 doctor` names a host whose report cannot be read.
            yield from (
                Issue(host, one.what, one.remedy, one.server, key=one.key, title=one.title)
                for one in msgspec.convert(troubles, list[Trouble])
            )
