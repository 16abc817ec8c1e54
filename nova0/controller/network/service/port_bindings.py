"""Lets an admin change the host bindings of a server's port between migrations. `id` is the ID of the port."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.network_tables import PortBindingRow, PortRow
from nova0.controller.network import bindings, revision
from nova0.controller.network.service import access
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.scheduler import network_needs as needs
from nova0.controller.servers import instances, server_actions


class Binding(NamedTuple):
    port: PortRow
    host: str
    active: bool


@service_call("network GET /ports/{id}/bindings", needs="admin", resource="port_binding")
def of_port(caller: Caller, id: str) -> list[Binding]:
    return caller.store.read(lambda: _bindings(caller, id))


@service_call("network GET /ports/{id}/bindings/{id}", needs="admin", resource="port_binding")
def get(caller: Caller, id: str, host: str) -> Binding:
    return caller.store.read(lambda: _find(caller, id, host))


@service_call("network POST /ports/{id}/bindings", needs="admin", resource="port_binding")
def create(caller: Caller, id: str, host: str) -> Binding:
    """Add an inactive binding."""

    def change() -> Binding:
        server = _idle_server(caller, id)
        if any(one.host == host for one in _bindings(caller, id)):
            raise errors.Conflict(f"Binding for port {id} on host {host} already exists.", "PortBindingAlreadyExists")
        if HostRow.one("host", host) is None:
            raise errors.BadRequest(f"host: there is no host {host}; `nova0 agents` shows them.", "PortBindingError")
        if why := needs.of_ports([id]).refusal_of(host):
            raise errors.Conflict(f"Port {id} can't be bound to that host: {why}.", "PortBindingError")
        PortBindingRow.create(port_id=id, host=host, generation=server.generation, active=False)
        return _find(caller, id, host)

    return _modify(caller, id, change)


@service_call("network PUT /ports/{id}/bindings/{id}/activate", needs="admin", resource="port_binding")
def activate(caller: Caller, id: str, host: str) -> Binding:
    def change() -> Binding:
        if _find(caller, id, host).active:
            message = f"Binding for port {id} on host {host} is already active."
            raise errors.Conflict(message, "PortBindingAlreadyActive")
        _idle_server(caller, id)
        bindings.switch(id, host)
        return _find(caller, id, host)

    return _modify(caller, id, change)


@service_call("network DELETE /ports/{id}/bindings/{id}", needs="admin", resource="port_binding")
def delete(caller: Caller, id: str, host: str) -> None:
    """Delete a binding. If it was active, activate the binding on the server's host."""

    def change() -> Binding:
        before, server = _find(caller, id, host), _idle_server(caller, id)
        if host == server.host:
            message = f"Port {id} is in use by a server on host {host}: migrate the server, or detach the port."
            raise errors.Conflict(message, "PortBindingError")
        if before.active:
            bindings.switch(id, str(server.host))
        PortBindingRow.delete().where(PortBindingRow.port_id == id, PortBindingRow.host == host).execute()
        return before

    _modify(caller, id, change)


def _bindings(caller: Caller, id: str) -> list[Binding]:
    port = access.find(caller, PortRow, id, "Port")
    return [Binding(port, row.host, row.active) for row in PortBindingRow.where("port_id = ? ORDER BY host", id)]


def _find(caller: Caller, id: str, host: str) -> Binding:
    for found in _bindings(caller, id):
        if found.host == host:
            return found
    raise errors.NotFound(f"Binding for port {id} for host {host} could not be found.", "PortBindingNotFound")


def _idle_server(caller: Caller, id: str) -> InstanceRow:
    """Return the port's server. Raise Conflict if it is busy or migrating."""
    port = access.find(caller, PortRow, id, "Port")
    server = InstanceRow.one("uuid", port.device_id) if port.server_id else None
    if server is None:
        raise errors.BadRequest(f"Bad port request: Invalid port {id}. Only server ports have bindings.")
    if not server.host or server_actions.unfinished(server.uuid) or instances.unconfirmed_migration(server.uuid):
        message = (
            f"Port {id} belongs to server {server.uuid}, which is busy or is not on exactly one host. Retry later."
        )
        raise errors.Conflict(message, "PortBindingError")
    return server


def _modify(caller: Caller, id: str, change: Callable[[], Binding]) -> Binding:
    binding, affected = caller.store.write(lambda: (change(), revision.touch([PortRow.known("id", id).network_id])))
    notify_hosts(caller, affected)
    return binding
