"""On which hosts a server's ports are. Inside a store closure; asked again, each does nothing more.

A host builds what is bound to it, active or not; frames for the port go to the host of the active binding. So a second
host is ready before a guest moves there, and the move of its address is one commit.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import PortBindingRow, PortRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network.revision import touch
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import NetworkAgentRow
from nova0.controller.network.server_ports import OF_SERVER

_BOUND = (
    'SELECT "id", "network_id", "revision", "host", "active", '  # noqa: S608 - words of our own
    '(SELECT "generation" FROM "instance" WHERE "uuid" = "device_id") '
    f'FROM "port" LEFT JOIN "port_binding" ON "port_id" = "id" WHERE {OF_SERVER}'
)
_PREPARE = (
    'INSERT INTO "port_binding" ("port_id", "host", "generation", "active") '  # noqa: S608
    f'SELECT "id", ?, ?, FALSE FROM "port" WHERE {OF_SERVER} ON CONFLICT ("port_id", "host") '
    'DO UPDATE SET "generation" = excluded."generation" WHERE excluded."generation" > "port_binding"."generation"'
)


_AWAY = (
    'SELECT "port_id", "instance"."host" FROM "port" JOIN "port_binding" ON "port_id" = "port"."id" AND "active" '  # noqa: S608
    f'JOIN "instance" ON "uuid" = "device_id" WHERE {OF_SERVER} AND "instance"."host" != "port_binding"."host"'
)


class _Bound(NamedTuple):
    """A port and one of its bindings; without one, its host is None."""

    port_id: str
    network_id: str
    revision: int
    host: str | None
    active: int | None
    generation: int | None  # of the server today


def _bound(instance_uuid: str) -> list[_Bound]:
    return [_Bound(*row) for row in DATABASE.execute_sql(_BOUND, (instance_uuid,)).fetchall()]


def bind(instance_uuid: str, host: str | None) -> None:
    """Its ports are on `host` now (None: nowhere) and on no other; not ACTIVE before the host has wired them."""
    wanted = (host, 1 if host else None)
    changed: dict[str, _Bound] = {}
    for row in _bound(instance_uuid):
        if (row.host, row.active) != wanted:
            changed[row.port_id] = row
    for id, row in changed.items():
        if row.host is not None:
            PortBindingRow.delete().where(PortBindingRow.port_id == id).execute()
        if host is not None:
            PortBindingRow.create(port_id=id, host=host, generation=row.generation or 0, active=True)
        PortRow.change({"id": id}, status="DOWN", revision=row.revision + 1, updated_at=now())
    touch({row.network_id for row in changed.values()})
    floating.follow(list(changed))


def prepare_binding(instance_uuid: str, host: str, generation: int) -> None:
    """`host`, too, is to build its ports, for the server's coming `generation`; frames go where they went."""
    _bring_home(instance_uuid)
    if DATABASE.execute_sql(_PREPARE, (host, generation, instance_uuid)).rowcount > 0:
        touch({row.network_id for row in _bound(instance_uuid)})


def activate_binding(instance_uuid: str, host: str) -> None:
    """From this commit on, frames for its ports go to `host`. The host that had them keeps its binding, not active,
    until `drop_binding`: it still has the guest's tap, and the way back is the same call with its name. ApiError 409
    when `host` was not prepared."""
    rows = _bound(instance_uuid)
    prepared = {row.port_id: row for row in rows if row.host == host}
    missing = sorted({row.port_id for row in rows} - prepared.keys())
    if missing:
        raise errors.Conflict(f"Port {missing[0]} has no binding on host {host}: create the binding first.")
    for id, row in prepared.items():
        if not row.active:
            PortBindingRow.change({"port_id": id, "active": True}, active=False)
            PortBindingRow.change({"port_id": id, "host": host}, active=True)
            PortRow.change({"id": id}, revision=row.revision + 1, updated_at=now())
    touch({row.network_id for row in prepared.values() if not row.active})
    floating.follow(list(prepared))


def drop_binding(instance_uuid: str, host: str) -> None:
    """`host` no longer builds its ports: the guest has left it, or never came. ApiError 409 when they are active
    there."""
    here = [row for row in _bound(instance_uuid) if row.host == host]
    for row in here:
        if row.active:
            raise errors.Conflict(f"Port {row.port_id} is active on host {host}: activate it on another host first.")
        PortBindingRow.delete().where(PortBindingRow.port_id == row.port_id, PortBindingRow.host == host).execute()
    touch({row.network_id for row in here})


def switch(port_id: str, host: str) -> None:
    """One port alone becomes active on a host that it is bound to."""
    row = PortRow.known("id", port_id)
    PortBindingRow.change({"port_id": port_id, "active": True}, active=False)
    PortBindingRow.change({"port_id": port_id, "host": host}, active=True)
    PortRow.change({"id": port_id}, revision=row.revision + 1, updated_at=now())
    touch([row.network_id])
    floating.follow([port_id])


def _bring_home(instance_uuid: str) -> None:
    """Ports that an admin made active elsewhere are so on the server's host again."""
    for port_id, host in DATABASE.rows(_AWAY, (instance_uuid,)):
        switch(port_id, host)


def forget_host(host: str) -> None:
    """It has no servers and is no host any more: what an admin bound there, or set of its agent, goes."""
    for binding in PortBindingRow.where("host = ?", host):
        port = PortRow.known("id", binding.port_id)
        _bring_home(port.device_id)
        touch([port.network_id])
    PortBindingRow.delete().where(PortBindingRow.host == host).execute()
    NetworkAgentRow.delete().where(NetworkAgentRow.host == host).execute()


def hosts_of(port_ids: list[str]) -> dict[str, str]:
    """port -> the host where it is active."""
    active: Any = PortBindingRow.select(PortBindingRow.port_id, PortBindingRow.host).where(
        PortBindingRow.active, PortBindingRow.port_id.in_(port_ids)
    )
    return dict(active.tuples())
