"""Acts on the events that other services report about servers."""

from __future__ import annotations

import dataclasses

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import facade as networks
from nova0.controller.servers import instances, server_actions
from nova0.controller.servers.tasks import DETACH

_POWER = {"POWER_ON": "os-start", "POWER_OFF": "os-stop"}


@service_call("compute POST /os-server-external-events", needs="service", resource="server")
def report(caller: Caller, server_id: str, name: str, tag: str = "", *, completed: bool = True) -> None:
    """Apply one event. The service role may report on the servers of every project."""
    context = dataclasses.replace(caller.context, roles=caller.context.roles | {"admin"})

    def apply() -> list[str]:
        row = instances.get(server_id, context)
        if not row.host:
            raise Conflict("the server is not assigned to a host")
        if not name.startswith("network-") and not (name == "power-update" and tag in _POWER):
            raise BadRequest("the server has no such volume, accelerator or power state")
        if completed and name == "power-update":
            server_actions.begin(_POWER[tag], row.uuid, context)
        elif completed and name == "network-vif-deleted":
            server_actions.begin_task(DETACH.name, DETACH, row.uuid, context, {"port_id": tag})
        return networks.affected_networks(row.uuid)

    caller.services.guests.networks_changed(caller.store.write(apply))
    if name == "network-changed":
        caller.services.guests.update_metadata(server_id)
