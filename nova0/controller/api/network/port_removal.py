"""Deleting a port. That of a server is taken from its guest first: else its address could be given twice."""

from __future__ import annotations

import time

import gevent

from nova0.controller import errors
from nova0.controller.api.network import if_match, listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import server_actions
from nova0.controller.compute.operations.detach_interface import DETACH
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network import addresses, revision, sharing
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.wireguard import vpns

WAIT_S = 10.0  # for a host to take a port from its guest; the detach goes on after that
LOOK_S = 0.05


@route("DELETE", "/ports/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def begin() -> list[str] | None:
        row = listing.get(request, PortRow, id, "Port", sharing.ports_on_networks_of(request.context.project_id))
        if_match.check(request, row)
        router_ports.check_delete(row)
        if not _is_a_servers(row):
            return _remove(row)
        try:
            if not any(one.data.get("port_id") == id for one in server_actions.unfinished(row.device_id)):
                server_actions.begin_task(DETACH.name, DETACH, row.device_id, request.context, {"port_id": id})
        except errors.ApiError as error:
            raise _in_use(row, f"it can't be detached now. {error.message}") from None
        return None

    def finish() -> list[str]:
        row = PortRow.one("id", id)
        if row is None:  # made for the server, so the detach has deleted it
            return []
        if _is_a_servers(row):
            raise _in_use(row, "the host has not detached it yet. Retry later.")
        router_ports.check_delete(row)
        return _remove(row)

    affected = request.store.write(begin)
    if affected is None:
        until = time.monotonic() + WAIT_S
        while time.monotonic() < until and request.store.read(lambda: _is_a_servers(PortRow.one("id", id))):
            gevent.sleep(LOOK_S)  # polling: the detach may end in another process
        affected = request.store.write(finish)
    listing.tell(request, affected)


def _is_a_servers(row: PortRow | None) -> bool:
    return row is not None and bool(row.device_id) and row.device_owner.startswith("compute:")


def _in_use(row: PortRow, why: str) -> errors.ApiError:
    return errors.Conflict(f"Port {row.id} is in use by server {row.device_id}: {why}", "PortInUse")


def _remove(row: PortRow) -> list[str]:
    affected = revision.ports_changed([row])
    addresses.give_back([row.id])
    vpns.port_deleted(row.id)
    row.delete_instance()
    floating.follow([row.id])
    return affected
