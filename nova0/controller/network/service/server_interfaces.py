"""Attaches and detaches the ports of a server, and adds and removes their fixed IPs."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, PortRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.network import facade as networks
from nova0.controller.network import revision
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.service import ports
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.servers import instances, preconditions, server_actions
from nova0.controller.servers.tasks import ATTACH, DETACH


@service_call("compute POST /servers/{id}/os-interface", needs="member", resource="server")
def attach(
    caller: Caller,
    server_id: str,
    *,
    network_id: str | None = None,
    port_id: str | None = None,
    fixed_ip: str | None = None,
    tag: str | None = None,
) -> OperationRow:
    """Start attaching a port, or a new port on a network, and return the operation."""
    options = {
        "net_id": network_id,
        "port_id": port_id,
        "fixed_ips": fixed_ip and [{"ip_address": fixed_ip}],
        "tag": tag,
    }
    wanted = {name: value for name, value in options.items() if value is not None}
    operation = caller.store.write(
        lambda: server_actions.begin_task(ATTACH.name, ATTACH, server_id, caller.context, wanted)
    )
    assert operation is not None
    return operation


@service_call("compute DELETE /servers/{id}/os-interface/{id}", needs="member", resource="server")
def detach(caller: Caller, server_id: str, port_id: str) -> None:
    """Start detaching a port."""
    caller.store.write(
        lambda: server_actions.begin_task(DETACH.name, DETACH, server_id, caller.context, {"port_id": port_id})
    )


@service_call("compute POST /servers/{id}/action addFixedIp", needs="member", resource="server")
def add_fixed_ip(caller: Caller, server_id: str, network_id: str) -> None:
    """Add an IPv4 address to the server's first port on the network."""
    notify_hosts(caller, caller.store.write(lambda: _add(server_id, caller.context, network_id)))
    caller.services.guests.update_metadata(server_id)


@service_call("compute POST /servers/{id}/action removeFixedIp", needs="member", resource="server")
def remove_fixed_ip(caller: Caller, server_id: str, address: str) -> None:
    """Remove an address, unless it is the last one of its port."""
    notify_hosts(caller, caller.store.write(lambda: _remove(server_id, caller.context, address)))
    caller.services.guests.update_metadata(server_id)


def _add(server: str, context: RequestContext, network_id: str) -> list[str]:
    port = next((port for port in _ports("addFixedIp", server, context) if port.network_id == network_id), None)
    if port is None:
        raise BadRequest(f"Network {network_id} could not be found for instance {server}: it has no port there.")
    if len(router_ports.held_by(port.id)) >= ports.MAX_FIXED_IPS:
        raise BadRequest(f"Port {port.id} already has the maximum of {ports.MAX_FIXED_IPS} addresses.")
    try:
        router_ports.give_ipv4(port)
    except Conflict as error:
        raise BadRequest(error.message) from None
    return _changed(port)


def _remove(server: str, context: RequestContext, address: str) -> list[str]:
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
