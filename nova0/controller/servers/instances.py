"""Finding servers: by id for one caller, and the ports, groups and faults that belong to what is shown of them.

All functions run inside a transaction of the store.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import FaultRow, InstanceRow, MigrationRow
from nova0.controller.db.network_tables import FixedAddressRow, PortRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import Conflict, NotFound
from nova0.objects import instant

UNCONFIRMED = ("finished", "confirming", "reverting")
_GROUP_NAMES = "SELECT id, name FROM security_group WHERE id IN "
_IN_CELLS = "project_id = ? AND deleted_at IS NULL AND cell IS NOT NULL AND cell_report LIKE ?"
_ADDRESSES = """
    SELECT device_id, port.id, port.status, port.network_id, network.name, mac_address, ip_address, subnet_id,
    security_groups, (SELECT {joined}(address, ',') FROM floating_ip
        WHERE floating_ip.port_id = port.id AND fixed_ip = ip_address)
    FROM port JOIN network ON network.id = port.network_id JOIN fixed_address ON port_id = port.id
    WHERE device_id IN {servers} ORDER BY position, port.created_at, fixed_address.id
"""


class Address(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """One address of a server, with the port and network it is on."""

    port_id: str
    port_status: str
    network_id: str
    network_name: str
    mac: str
    ip: str
    subnet_id: str
    security_groups: tuple[str, ...]  # ids
    floating: tuple[str, ...] = ()  # the addresses that stand for it on external networks

    @property
    def version(self) -> int:
        return 6 if ":" in self.ip else 4


class UnknownServer(NotFound):
    """This cloud has no record of a server. A user may just have created it in a cell."""

    def __init__(self, uuid: str) -> None:
        super().__init__(f"Instance {uuid} could not be found.", resource="server")
        self.server_id = uuid


class ServerInCell(Conflict):
    """A server is in a cell. The Compute API catches this error and forwards the request to that cell."""

    def __init__(self, row: InstanceRow) -> None:
        message = f"Instance {row.uuid} is in cell {row.cell}, so this request is not supported for it."
        super().__init__(message, resource="server")
        self.server = row


def get(uuid: str, context: RequestContext, *, deleted: bool = False, in_cell: bool = False) -> InstanceRow:
    """Return a server of the caller's project, or of any project for an administrator. Raise NotFound otherwise.

    `deleted` accepts a deleted server. Without `in_cell`, a server in a cell raises ServerInCell.
    """
    row = InstanceRow.one("uuid", uuid)
    if row is None:
        raise UnknownServer(uuid)
    if (row.deleted_at is not None and not deleted) or not context.can_see(row.project_id):
        raise NotFound(f"Instance {uuid} could not be found.", resource="server")
    return row if in_cell else require_local(row)


def count_in_cells_with(group_id: str, project_id: str) -> int:
    """Return how many servers in cells use a security group."""
    rows = InstanceRow.where(_IN_CELLS, project_id, f"%{group_id}%", names=("cell_report",))
    return sum(group_id in row.cell_report.security_groups for row in rows)


def addresses_of(servers: Iterable[str]) -> dict[str, list[Address]]:
    """Addresses by server, in the order of its ports; ports without an address are left out."""
    wanted = list(servers)
    found: dict[str, list[Address]] = {uuid: [] for uuid in wanted}
    if not wanted:
        return found
    query = DATABASE.rows(_ADDRESSES.format(joined=DATABASE.string_agg, servers=placeholders(len(wanted))), wanted)
    groups_of = {text: tuple(PortRow.security_groups.python_value(text) or ()) for text in {row[8] for row in query}}
    for device, port, status, network, name, mac, ip, subnet, groups, floating in query:
        found[device].append(
            Address(
                port_id=port,
                port_status=status,
                network_id=network,
                network_name=name or network,
                mac=mac,
                ip=ip,
                subnet_id=subnet,
                security_groups=groups_of[groups],
                floating=tuple(sorted(floating.split(","))) if floating else (),
            )
        )
    return found


def bare_addresses_of(servers: list[str]) -> list[tuple[str, str]]:
    """Return the server and the address for each fixed address of these servers, in no particular order."""
    query: Any = (
        PortRow.select(PortRow.device_id, FixedAddressRow.ip_address)
        .join(FixedAddressRow, on=(FixedAddressRow.port_id == PortRow.id))
        .where(PortRow.device_id.in_(servers))
    )
    condition = f"cell_report IS NOT NULL AND uuid IN {placeholders(len(servers))}"
    in_cells = InstanceRow.where(condition, *servers, names=("uuid", "cell_report"))
    return [*query.tuples(), *((row.uuid, one.ip) for row in in_cells for one in row.cell_report.addresses)]


def ports_of(server: str) -> list[PortRow]:
    return list(PortRow.select().where(PortRow.device_id == server).order_by(PortRow.position, PortRow.created_at))


def group_names(ids: Iterable[str]) -> dict[str, str]:
    """Names of security groups by id."""
    wanted = list(set(ids))
    if not wanted:
        return {}
    return dict(DATABASE.rows(_GROUP_NAMES + placeholders(len(wanted)), wanted))


def faults_of(servers: Iterable[str]) -> dict[str, FaultRow]:
    """The newest fault of each."""
    wanted = list(servers)
    if not wanted:
        return {}
    rows = FaultRow.select().where(FaultRow.instance_uuid.in_(wanted)).order_by(FaultRow.id)
    return {row.instance_uuid: row for row in rows}


def is_spare(row: InstanceRow) -> bool:
    """Return whether a server is, or is being built as, a member of the warm pool."""
    return row.launched_at is None and instant.is_spare(row.metadata or {})


def unconfirmed_migration(uuid: str) -> MigrationRow | None:
    """Return the migration that the server can still revert, if there is one."""
    return next(iter(MigrationRow.where(f"instance_uuid = ? AND status IN {UNCONFIRMED}", uuid)), None)


def require_local(row: InstanceRow) -> InstanceRow:
    """Return a server whose host, ports and volumes this cloud knows. Raise ServerInCell for any other."""
    if row.cell and row.deleted_at is None:
        raise ServerInCell(row)
    return row
