"""Deletes ports. A server's port is detached first, so that its address is not reused while the guest has it."""

from __future__ import annotations

import time

import gevent

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network import addresses, revision, sharing
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, unconditional
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.network.wireguard import vpns
from nova0.controller.servers import server_actions
from nova0.controller.servers.tasks import DETACH

WAIT_S = 10.0  # How long to wait for the detach, which continues after a timeout.
POLL_INTERVAL_S = 0.05


@service_call("network DELETE /ports/{id}", needs="member", resource="port")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def begin() -> list[str] | None:
        row = access.find(caller, PortRow, id, "Port", sharing.ports_on_networks_of(caller.context.project_id))
        precondition(row)
        router_ports.check_delete(row)
        if not _is_attached(row):
            return _remove(row)
        try:
            if not any(one.data.get("port_id") == id for one in server_actions.unfinished(row.device_id)):
                server_actions.begin_task(DETACH.name, DETACH, row.device_id, caller.context, {"port_id": id})
        except errors.ApiError as error:
            raise _in_use(row, f"it can't be detached now. {error.message}") from None
        return None

    def finish() -> list[str]:
        row = PortRow.one("id", id)
        if row is None:  # The detach deletes a port that was created for the server.
            return []
        if _is_attached(row):
            raise _in_use(row, "the host has not detached it yet. Retry later.")
        router_ports.check_delete(row)
        return _remove(row)

    affected = caller.store.write(begin)
    if affected is None:
        until = time.monotonic() + WAIT_S
        while time.monotonic() < until and caller.store.read(lambda: _is_attached(PortRow.one("id", id))):
            gevent.sleep(POLL_INTERVAL_S)  # Another process may finish the detach.
        affected = caller.store.write(finish)
    notify_hosts(caller, affected)


def _is_attached(row: PortRow | None) -> bool:
    return row is not None and bool(row.server_id)


def _in_use(row: PortRow, why: str) -> errors.ApiError:
    return errors.Conflict(f"Port {row.id} is in use by server {row.device_id}: {why}", "PortInUse")


def _remove(row: PortRow) -> list[str]:
    affected = revision.ports_changed([row])
    addresses.give_back([row.id])
    vpns.port_deleted(row.id)
    row.delete_instance()
    floating.follow([row.id])
    return affected
