"""Shows the restarts and the failures of servers, and dismisses the failure of a stopped server."""

from __future__ import annotations

from contextlib import suppress

from msgspec.structs import replace

from nova0.controller.caller import Caller, service_call
from nova0.controller.compute.hosts import exits
from nova0.controller.compute.operations.stop import DISMISS, Stop
from nova0.controller.db import read_budget
from nova0.controller.servers import instances, server_actions
from nova0.mesh.errors import MeshError
from nova0.objects.host import Exits


@service_call("compute GET /server-exits", needs="reader", resource="server")
def listed(caller: Caller) -> dict[str, Exits]:
    """Return the exits of the caller's servers that have any, by ID. The counts can be a minute old."""
    with read_budget.limited(not caller.context.is_admin):
        found = caller.store.read(exits.reported)
    return {row.uuid: _redacted(caller, one) for row, one in found if caller.context.can_see(row.project_id)}


@service_call("compute GET /servers/{id}/exits", needs="reader", resource="server")
def of_server(caller: Caller, server_id: str) -> Exits:
    """Return the current exits of a server, or the last reported ones if its host does not answer."""
    row = caller.store.read(lambda: instances.get(server_id, caller.context))
    with suppress(MeshError):
        found = caller.services.guests.exits(row.host, row.uuid) if row.host else None
        return _redacted(caller, found or Exits())
    return listed(caller).get(row.uuid, Exits())


@service_call("compute DELETE /servers/{id}/failure", needs="member", resource="server")
def dismiss_failure(caller: Caller, server_id: str) -> None:
    """Begin to record on its host that a stopped server is meant to stay off."""
    caller.store.write(lambda: server_actions.begin_task(Stop.kind, DISMISS, server_id, caller.context))


def _redacted(caller: Caller, found: Exits) -> Exits:
    return replace(found, failure=caller.services.redacted(caller.context, found.failure)) if found.failure else found
