"""Opens TCP connections to servers through their hosts."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.hooks import Hook
from nova0.controller.network import facade as networks
from nova0.controller.servers import instances
from nova0.controller.services import Services
from nova0.relay import End

OPEN_IN_CELL: Hook[[Services, InstanceRow, int, str], End] = Hook("open_remote_tunnel")


@service_call("compute GET /tunnel/{id}/{id}", needs="member", resource="server")
def connect(caller: Caller, server_id: str, port: int) -> End:
    """Connect to the server's first IPv4 address. The caller must close the connection."""

    def transaction() -> tuple[InstanceRow, list[Any]]:
        row = instances.get(server_id, caller.context, in_cell=True)
        return row, [one for one in networks.ports_of(server_id) if one.ip]

    server, ports = caller.store.read(transaction)
    if server.cell:
        return OPEN_IN_CELL.one(caller.services, server, port, caller.context.user_id)
    if not server.host or not ports:
        raise errors.Conflict(f"Instance {server_id} has no host or no IPv4 address yet.")
    try:
        return caller.services.guests.tunnel(server.host, ports[0].network_id, ports[0].ip, port, caller.project_id)
    except Exception as error:
        why = getattr(error, "message", None) or str(error)
        raise ApiError(502, caller.services.redacted(caller.context, why)) from error
