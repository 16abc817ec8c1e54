"""The hosts that a port is bound to: one, or two while its server moves. They follow the server, so they are read
here, and every change is refused with the call that does it."""

from __future__ import annotations

from typing import Any, NoReturn

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import PortBindingRow, PortRow

_FILTERS = ("host", "status", "vif_type", "vnic_type")
_NEW = v.wrapped("binding", {"host": v.NAME}, ["host"], extra=True)


def _views(request: Request, id: str) -> list[dict[str, Any]]:
    def closure() -> list[dict[str, Any]]:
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

    return request.store.read(closure)


def _on(request: Request, id: str, host: str) -> dict[str, Any]:
    for found in _views(request, id):
        if found["host"] == host:
            return found
    raise errors.NotFound(f"Binding for port {id} for host {host} could not be found.", "PortBindingNotFound")


def _refuse(id: str) -> NoReturn:
    raise errors.Conflict(
        f"Port {id} is bound where its server is, and follows it: boot or migrate the server, or detach the port.",
        "PortBindingError",
    )


@route("GET", "/ports/<id>/bindings", needs="admin", query=listing.FIELDS | dict.fromkeys(_FILTERS, listing.TEXT))
def index(request: Request, id: str) -> dict[str, Any]:
    asked = {name: request.query.all(name) for name in _FILTERS if request.query.all(name)}
    found = [one for one in _views(request, id) if all(one[name] in values for name, values in asked.items())]
    return {"bindings": [listing.only_fields(request, one) for one in found]}


@route("GET", "/ports/<id>/bindings/<host>", needs="admin", query=listing.FIELDS)
def show(request: Request, id: str, host: str) -> dict[str, Any]:
    return {"binding": listing.only_fields(request, _on(request, id, host))}


@route("POST", "/ports/<id>/bindings", needs="admin", body=_NEW, also=(409,))
def create(request: Request, id: str) -> NoReturn:
    host = request.body["binding"]["host"]
    if any(one["host"] == host for one in _views(request, id)):
        raise errors.Conflict(f"Binding for port {id} on host {host} already exists.", "PortBindingAlreadyExists")
    _refuse(id)


@route("PUT", "/ports/<id>/bindings/<host>/activate", needs="admin", also=(409,))
def activate(request: Request, id: str, host: str) -> NoReturn:
    if _on(request, id, host)["status"] == "ACTIVE":
        raise errors.Conflict(f"Binding for port {id} on host {host} is already active.", "PortBindingAlreadyActive")
    _refuse(id)


@route("DELETE", "/ports/<id>/bindings/<host>", needs="admin", also=(409,))
def delete(request: Request, id: str, host: str) -> NoReturn:
    _on(request, id, host)
    _refuse(id)
