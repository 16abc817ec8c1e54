"""The hosts that a server's port is bound to: they build it, and its frames go to the one where it is active.

Moves of servers do this by themselves. An admin may do it between them, but the host that has the guest keeps its
binding, and the next move begins with that one active.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import server_actions
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.network_tables import PortBindingRow, PortRow
from nova0.controller.hosts import migrations
from nova0.controller.network import bindings, revision
from nova0.controller.network.physical import needs

_FILTERS = ("host", "status", "vif_type", "vnic_type")
_BINDING = {
    "host": v.NAME,
    "vnic_type": v.missing("vNIC types other than normal", "normal"),
    "profile": v.missing("per-binding profiles", {}),
    **listing.OWNED,
}
_NEW = v.wrapped("binding", _BINDING, ["host"])


def _views(request: Request, id: str) -> list[dict[str, Any]]:
    port = listing.get(request, PortRow, id, "Port")
    return [
        {
            "host": row.host,
            "status": "ACTIVE" if row.active else "INACTIVE",
            "vif_type": "tap",
            "vif_details": {"port_filter": True},
            "vnic_type": port.vnic_type,
            "profile": port.binding_profile,
        }
        for row in PortBindingRow.where("port_id = ? ORDER BY host", id)
    ]


def _on(request: Request, id: str, host: str) -> dict[str, Any]:
    for found in _views(request, id):
        if found["host"] == host:
            return found
    raise errors.NotFound(f"Binding for port {id} for host {host} could not be found.", "PortBindingNotFound")


def _resting_server(request: Request, id: str) -> InstanceRow:
    """Of a port. ApiError 400, 404, 409."""
    port = listing.get(request, PortRow, id, "Port")
    server = InstanceRow.one("uuid", port.device_id) if port.device_owner.startswith("compute:") else None
    if server is None:
        raise errors.BadRequest(f"Bad port request: Invalid port {id}. Only server ports have bindings.")
    if not server.host or server_actions.unfinished(server.uuid) or migrations.unconfirmed(server.uuid):
        message = (
            f"Port {id} belongs to server {server.uuid}, which is busy or is not on exactly one host. Retry later."
        )
        raise errors.Conflict(message, "PortBindingError")
    return server


def _changing(request: Request, id: str, change: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    shown, affected = request.store.write(lambda: (change(), revision.touch([PortRow.known("id", id).network_id])))
    listing.tell(request, affected)
    return {"binding": shown}


@route(
    "GET",
    "/ports/<id>/bindings",
    needs="admin",
    query=listing.PAGED | dict.fromkeys(_FILTERS, listing.TEXT),
    query_strict="2.1",
)
def index(request: Request, id: str) -> dict[str, Any]:
    return listing.page_in_memory(request, "bindings", request.store.read(lambda: _views(request, id)), id="host")


@route("GET", "/ports/<id>/bindings/<host>", needs="admin", query=listing.FIELDS)
def show(request: Request, id: str, host: str) -> dict[str, Any]:
    return {"binding": listing.only_fields(request, request.store.read(lambda: _on(request, id, host)))}


@route("POST", "/ports/<id>/bindings", needs="admin", success=201, body=_NEW)
def create(request: Request, id: str) -> dict[str, Any]:
    host = request.body["binding"]["host"]

    def change() -> dict[str, Any]:
        server = _resting_server(request, id)
        if any(one["host"] == host for one in _views(request, id)):
            raise errors.Conflict(f"Binding for port {id} on host {host} already exists.", "PortBindingAlreadyExists")
        if HostRow.one("host", host) is None:
            raise errors.BadRequest(f"host: there is no host {host}; `nova0 agents` shows them.", "PortBindingError")
        if why := needs.of_ports([id]).refusal_of(host):
            raise errors.Conflict(f"Port {id} can't be bound to that host: {why}.", "PortBindingError")
        PortBindingRow.create(port_id=id, host=host, generation=server.generation, active=False)
        return _on(request, id, host)

    return _changing(request, id, change)


@route("PUT", "/ports/<id>/bindings/<host>/activate", needs="admin")
def activate(request: Request, id: str, host: str) -> dict[str, Any]:
    def change() -> dict[str, Any]:
        if _on(request, id, host)["status"] == "ACTIVE":
            message = f"Binding for port {id} on host {host} is already active."
            raise errors.Conflict(message, "PortBindingAlreadyActive")
        _resting_server(request, id)
        bindings.switch(id, host)
        return _on(request, id, host)

    return _changing(request, id, change)


@route("DELETE", "/ports/<id>/bindings/<host>", needs="admin", success=204)
def delete(request: Request, id: str, host: str) -> None:
    """Where it was the active one, that of the server's host is so again."""

    def change() -> dict[str, Any]:
        before, server = _on(request, id, host), _resting_server(request, id)
        if host == server.host:
            message = f"Port {id} is in use by a server on host {host}: migrate the server, or detach the port."
            raise errors.Conflict(message, "PortBindingError")
        if before["status"] == "ACTIVE":
            bindings.switch(id, str(server.host))
        PortBindingRow.delete().where(PortBindingRow.port_id == id, PortBindingRow.host == host).execute()
        return before

    _changing(request, id, change)
