"""One address more or less on a port of a server, by its actions, to 2.43."""

from __future__ import annotations

from nova0.controller.api import validation as v
from nova0.controller.api.compute.server_actions import PATH
from nova0.controller.api.network import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances, preconditions
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, PortRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import facade as networks
from nova0.controller.network import revision
from nova0.controller.network.routing import floating, router_ports

MOST = 5  # of a port, as in the network service
_ADD, _REMOVE = v.obj({"networkId": v.UUID}, ["networkId"]), v.obj({"address": v.IP}, ["address"])


@route("POST", PATH, action="addFixedIp", needs="member", until="2.43", success=202, body=_ADD)
def add(request: Request, server_id: str) -> None:
    listing.tell(request, request.store.write(lambda: _add(server_id, request.context, request.body["networkId"])))
    request.services.guests.update_metadata(server_id)


@route("POST", PATH, action="removeFixedIp", needs="member", until="2.43", success=202, body=_REMOVE)
def remove(request: Request, server_id: str) -> None:
    listing.tell(request, request.store.write(lambda: _remove(server_id, request.context, request.body["address"])))
    request.services.guests.update_metadata(server_id)


def _add(server: str, context: RequestContext, network_id: str) -> list[str]:
    """To its first port on that network; returns the networks whose hosts must be notified. ApiError 400."""
    port = next((port for port in _ports("addFixedIp", server, context) if port.network_id == network_id), None)
    if port is None:
        raise BadRequest(f"Network {network_id} could not be found for instance {server}: it has no port there.")
    if len(router_ports.held_by(port.id)) >= MOST:
        raise BadRequest(f"Port {port.id} already has the maximum of {MOST} addresses.")
    try:
        router_ports.give_ipv4(port)
    except Conflict as error:
        raise BadRequest(error.message) from None
    return _changed(port)


def _remove(server: str, context: RequestContext, address: str) -> list[str]:
    """As `_add`. A port keeps its last."""
    for port in _ports("removeFixedIp", server, context):
        held = [one.ip for one in router_ports.held_by(port.id)]
        if held == [address]:
            raise BadRequest(
                f"Fixed IP {address} is the last address of port {port.id}: detach that interface instead."
            )
        if address in held:
            table = FixedAddressRow
            table.delete().where(table.port_id == port.id, table.ip_address == address).execute()
            floating.follow([port.id])
            return _changed(port)
    raise BadRequest(f"Instance {server} doesn't have fixed IP '{address}'.")


def _ports(action: str, server: str, context: RequestContext) -> list[PortRow]:
    row = instances.get(server, context)
    preconditions.check(action, preconditions.UPDATE_METADATA, row, context)
    return networks.rows_of(row.uuid)


def _changed(port: PortRow) -> list[str]:
    PortRow.change({"id": port.id}, revision=port.revision + 1, updated_at=now())
    return revision.ports_changed([port])
