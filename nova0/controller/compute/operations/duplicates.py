"""Keeps a restored or promoted database from creating a second guest for a server that it has lost track of."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.compute.hosts import kept_copies, outdated_servers
from nova0.controller.conductor.operation import Failed, ServerOperation
from nova0.controller.db.compute_tables import HostRow
from nova0.mesh.errors import MeshError

RECONNECT_TIMEOUT_S = 15.0  # The controller has usually just started.


def refuse(operation: ServerOperation[Any]) -> None:
    """Raise Failed if another host has a newer guest than the database knows. An unreachable host is skipped."""
    uuid, store = operation.uuid, operation.context.store
    if not store.read_short(lambda: outdated_servers.is_marked(uuid)):
        return
    row, hosts = operation.instance(), store.read(lambda: HostRow.where("NOT forced_down", names=("host",)))
    for host in sorted({one.host for one in hosts} - {row.host}):
        try:
            guest = operation.compute(host, timeout_s=RECONNECT_TIMEOUT_S).inspect(uuid)
        except MeshError:
            continue
        if guest is not None and guest.generation >= row.generation:
            operation.write(partial(kept_copies.keep, uuid, host))
            raise Failed(f"the server is already on {host}, which is newer than the database: run `nova0 store accept`")
