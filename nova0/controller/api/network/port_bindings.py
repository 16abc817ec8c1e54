"""The hosts that a server's port is bound to: they build it, and its frames go to the one where it is active.

Moves of servers do this by themselves. An admin may do it between them, but the host that has the guest keeps its
binding, and the next move begins with that one active.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import port_bindings as service

_FILTERS = ("host", "status", "vif_type", "vnic_type")
_BINDING = {
    "host": v.NAME,
    "vnic_type": v.missing("vNIC types other than normal", "normal"),
    "profile": v.missing("per-binding profiles", {}),
    **listing.OWNED,
}
_NEW = v.wrapped("binding", _BINDING, ["host"])


def view(binding: service.Binding) -> dict[str, Any]:
    return {
        "host": binding.host,
        "status": "ACTIVE" if binding.active else "INACTIVE",
        "vif_type": "tap",
        "vif_details": {"port_filter": True},
        "vnic_type": binding.port.vnic_type,
        "profile": binding.port.binding_profile,
    }


@route(
    "GET",
    "/ports/<id>/bindings",
    needs="admin",
    query=listing.PAGED | dict.fromkeys(_FILTERS, listing.TEXT),
    query_strict="2.1",
)
def index(request: Request, id: str) -> dict[str, Any]:
    return listing.page_in_memory(request, "bindings", [view(one) for one in service.of_port(request, id)], id="host")


@route("GET", "/ports/<id>/bindings/<host>", needs="admin", query=listing.FIELDS, returns={"binding": object})
def show(request: Request, id: str, host: str) -> dict[str, Any]:
    return {"binding": listing.only_fields(request, view(service.get(request, id, host)))}


@route("POST", "/ports/<id>/bindings", needs="admin", success=201, body=_NEW, returns={"binding": object})
def create(request: Request, id: str) -> dict[str, Any]:
    host = request.body["binding"]["host"]

    return {"binding": view(service.create(request, id, host))}


@route("PUT", "/ports/<id>/bindings/<host>/activate", needs="admin", returns={"binding": object})
def activate(request: Request, id: str, host: str) -> dict[str, Any]:
    return {"binding": view(service.activate(request, id, host))}


@route("DELETE", "/ports/<id>/bindings/<host>", needs="admin", success=204)
def delete(request: Request, id: str, host: str) -> None:
    """Where it was the active one, that of the server's host is so again."""

    service.delete(request, id, host)
