"""Keeps a restored or promoted database from creating a second guest for a server that it has lost track of."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from nova0.controller.compute.hosts import kept_copies, outdated_servers
from nova0.controller.conductor.operation import Failed, ServerOperation
from nova0.controller.db.compute_tables import HostRow
from nova0.mesh.errors import MeshError
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState

RECONNECT_TIMEOUT_S = 15.0  # The controller has usually just started.


def refuse(operation: ServerOperation[Any]) -> None:
    """Raise Failed if another host has a newer guest than the database knows."""
    uuid = operation.uuid
    if not operation.context.store.read_short(lambda: outdated_servers.is_marked(uuid)):
        return
    row = operation.instance()
    for host, guest in _other_guests(operation, row.host):
        if guest.generation >= row.generation:
            operation.write(partial(kept_copies.keep, uuid, host))
            raise Failed(f"the server is already on {host}, which is newer than the database: run `nova0 store accept`")


def runs_elsewhere(operation: ServerOperation[Any]) -> bool:
    """Return whether a marked server's guest runs on another host than the database says, and protect that guest."""
    for host, guest in _other_guests(operation, operation.instance().host):
        if guest.power_state in (PowerState.RUNNING, PowerState.PAUSED):
            operation.write(partial(kept_copies.keep, operation.uuid, host))
            return True
    return False


def _other_guests(operation: ServerOperation[Any], own_host: str | None) -> Iterator[tuple[str, GuestInfo]]:
    """Yield each other host that has a guest of the server, with that guest. An unreachable host is skipped."""
    hosts = operation.context.store.read(lambda: HostRow.where("NOT forced_down", names=("host",)))
    for host in sorted({one.host for one in hosts} - {own_host}):
        try:
            guest = operation.compute(host, timeout_s=RECONNECT_TIMEOUT_S).inspect(operation.uuid)
        except MeshError:
            continue
        if guest is not None:
            yield host, guest
