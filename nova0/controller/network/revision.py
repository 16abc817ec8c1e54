"""Of which networks hosts are notified after a change. Inside a store closure.

A network's revision grows with everything a host builds from it, remote group members on other networks included.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from nova0.controller.db.base_table import now, placeholders
from nova0.controller.db.network_tables import (
    NetworkRow,
    PortRow,
    SecurityGroupRow,
)
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network import published_names

_MEMBERS = (  # written out: a group may have thousands, and every boot reads them
    'SELECT "key", "ip_address" FROM "port_security_groups" JOIN "fixed_address" ON "port_id" = "owner" WHERE "key" IN'
)
_PAIRS = (
    'SELECT "key", "allowed_address_pairs" FROM "port_security_groups" JOIN "port" ON "id" = "owner" '
    'WHERE "allowed_address_pairs" != \'[]\' AND "key" IN'
)
_NAMING = (
    'SELECT DISTINCT network_id FROM port_security_groups JOIN port ON id = "owner" WHERE "key" IN '
    "(SELECT security_group_id FROM security_group_rule WHERE remote_group_id IN {})"
)


def touch(network_ids: Iterable[str]) -> list[str]:
    """Raise their revisions; returns the ids, for services.guests.networks_changed after the commit."""
    wanted = sorted(set(network_ids))
    if wanted:
        change = f"UPDATE network SET revision = revision + 1, updated_at = ? WHERE id IN {placeholders(len(wanted))}"  # noqa: S608
        NetworkRow.write(change, [now(), *wanted], updated=("revision", "updated_at"))
    return wanted


def group_changed(group_id: str) -> None:
    """A rule of this security group came or went: raise the group's own revision, under which clients saw its rules."""
    table = SecurityGroupRow
    table.update(revision=table.revision + 1, updated_at=now()).where(table.id == group_id).execute()


def count_in(group_id: str) -> int:
    """How many ports carry a security group."""
    return int(PortRow.select().where(PortRow.security_groups.has(group_id)).count())


def servers_in(group_id: str) -> list[str]:
    """The uuids of the servers that have a port with that security group."""
    ports: Any = PortRow.select(PortRow.device_id).where(PortRow.security_groups.has(group_id), PortRow.has_server())
    return [uuid for (uuid,) in ports.distinct().tuples()]


def addresses_in(group_ids: Iterable[str]) -> dict[str, list[str]]:
    """group -> addresses of the ports that carry it, in no order."""
    found: dict[str, list[str]] = {group_id: [] for group_id in group_ids}
    for group_id, address in DATABASE.execute_sql(f"{_MEMBERS} {placeholders(len(found))}", list(found)):
        found[group_id].append(address)
    return found


def pairs_in(group_ids: set[str]) -> list[tuple[str, str]]:
    """(group, address or range) of the allowed address pairs of the ports that carry these groups."""
    rows = DATABASE.execute_sql(f"{_PAIRS} {placeholders(len(group_ids))}", list(group_ids))
    read = PortRow.allowed_address_pairs.python_value
    return [(group_id, pair["ip_address"]) for group_id, pairs in rows for pair in read(pairs)]


def networks_using(group_ids: Iterable[str]) -> set[str]:
    """Networks with a port whose rules these groups are: their own members'."""
    query: Any = PortRow.select(PortRow.network_id).where(PortRow.security_groups.has_any(list(group_ids)))
    return {network_id for (network_id,) in query.distinct().tuples()}


def networks_naming(group_ids: Iterable[str]) -> set[str]:
    """Networks with a port that has a rule whose remote is one of these groups: members' addresses matter there."""
    wanted = list(set(group_ids))
    if not wanted:
        return set()
    return {id for (id,) in DATABASE.execute_sql(_NAMING.format(placeholders(len(wanted))), wanted)}


def ports_changed(ports: Iterable[PortRow], groups_before: Iterable[str] = ()) -> list[str]:
    """These ports came, went, moved or changed groups: touch their networks and those that name their groups."""
    changed = list(ports)
    published_names.changed(*(port.project_id for port in changed))
    return touch_for(changed, groups_before)


def touch_for(changed: list[PortRow], groups_before: Iterable[str] = ()) -> list[str]:
    """Touch the networks as `ports_changed` does, without updating the ports' published names."""
    groups = {group for port in changed for group in port.security_groups} | set(groups_before)
    return touch({port.network_id for port in changed} | networks_naming(groups))
