"""Checks the hosts, the other controllers and the standby."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import msgspec

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records
from nova0.controller.services import Services
from nova0.objects.host import INCOMPATIBLE_VERSION, Trouble


def incompatible(services: Services) -> list[Issue]:
    """Return one issue for each host whose version cannot work with this controller."""
    return [
        Issue(one.host, INCOMPATIBLE_VERSION, one.incompatibility)
        for one in services.hosts.all()
        if one.incompatibility
    ]


def redundancy(services: Services) -> list[Issue]:
    """Return the conditions that reduce the protection against the loss of a controller."""
    problems = services.mesh.redundancy().problems() if services.mesh else []
    return [Issue(one.host, one.what, one.remedy) for one in problems]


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
                Issue(host, one.what, one.remedy, one.server) for one in msgspec.convert(troubles, list[Trouble])
            )
