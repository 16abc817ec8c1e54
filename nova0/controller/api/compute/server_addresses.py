"""Where a server is on its networks: addresses, interfaces, security groups."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.server_actions import wait_for
from nova0.controller.api.compute.views import security_group
from nova0.controller.api.compute.views.server import addresses_by_network
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import security_groups
from nova0.controller.conductor.kinds import Awaited
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.errors import NotFound
from nova0.controller.formats import validation as v
from nova0.controller.network.service import server_interfaces as service
from nova0.controller.servers import instances
from nova0.controller.servers.instances import Address


@route("GET", "/servers/<server_id>/ips", needs="reader", returns={"addresses": dict})
def addresses(request: Request, server_id: str) -> dict[str, Any]:
    return {"addresses": addresses_by_network(_addresses(request, server_id))}


@route("GET", "/servers/<server_id>/ips/<label>", needs="reader")
def addresses_of_network(request: Request, server_id: str, label: str) -> dict[str, Any]:
    found = addresses_by_network(_addresses(request, server_id))
    if label not in found:
        raise NotFound("Instance is not a member of specified network")
    return {label: found[label]}


@route("GET", "/servers/<server_id>/os-interface", needs="reader", returns={"interfaceAttachments": list})
def interfaces(request: Request, server_id: str) -> dict[str, Any]:
    return {"interfaceAttachments": _interfaces(request, server_id)}


@route("GET", "/servers/<server_id>/os-interface/<port_id>", needs="reader", returns={"interfaceAttachment": object})
def interface(request: Request, server_id: str, port_id: str) -> dict[str, Any]:
    for view in _interfaces(request, server_id):
        if view["port_id"] == port_id:
            return {"interfaceAttachment": view}
    raise NotFound(f"Instance {server_id} does not have port {port_id}.")


_ATTACHMENT = {
    "net_id": v.UUID,
    "port_id": v.UUID,
    "fixed_ips": {"type": "array", "minItems": 1, "maxItems": 1, "items": v.obj({"ip_address": v.IP}, ["ip_address"])},
}
_ATTACH = {
    "2.1": v.obj({"interfaceAttachment": v.obj(_ATTACHMENT)}),
    "2.49": v.obj({"interfaceAttachment": v.obj(_ATTACHMENT | {"tag": schemas.TAG})}),
}


@route(
    "POST", "/servers/<server_id>/os-interface", needs="member", body=_ATTACH, returns={"interfaceAttachment": object}
)
def attach(request: Request, server_id: str) -> dict[str, Any]:
    """Answered when the guest has it."""
    wanted = request.body.get("interfaceAttachment", {})
    fixed_ip = wanted["fixed_ips"][0]["ip_address"] if "fixed_ips" in wanted else None
    begun = service.attach(
        request,
        server_id,
        network_id=wanted.get("net_id"),
        port_id=wanted.get("port_id"),
        fixed_ip=fixed_ip,
        tag=wanted.get("tag"),
    )
    wait_for(request, begun, Awaited(status=409))
    return interface(request, server_id, begun.data["port_id"])


@route("DELETE", "/servers/<server_id>/os-interface/<port_id>", needs="member", success=202)
def detach(request: Request, server_id: str, port_id: str) -> None:
    service.detach(request, server_id, port_id)


@route("GET", "/servers/<server_id>/os-security-groups", needs="reader", returns={"security_groups": object})
def groups(request: Request, server_id: str) -> dict[str, Any]:
    def closure() -> list[dict[str, Any]]:
        return security_group.views(security_groups.of_server(instances.get(server_id, request.context)))

    return {"security_groups": request.store.read(closure)}


def _addresses(request: Request, server_id: str) -> list[Address]:
    def closure() -> list[Address]:
        instances.get(server_id, request.context)
        return instances.addresses_of([server_id])[server_id]

    return request.store.read(closure)


def _interfaces(request: Request, server_id: str) -> list[dict[str, Any]]:
    def closure() -> list[dict[str, Any]]:
        row = instances.get(server_id, request.context)
        ports, several = instances.ports_of(server_id), instances.addresses_of([server_id])[server_id]
        return [_interface(request, row, port, [one for one in several if one.port_id == port.id]) for port in ports]

    return request.store.read(closure)


def _interface(request: Request, row: InstanceRow, port: PortRow, several: list[Address]) -> dict[str, Any]:
    view: dict[str, Any] = {
        "port_state": port.shown_status(),
        "port_id": port.id,
        "net_id": port.network_id,
        "mac_addr": port.mac_address,
        "fixed_ips": [{"subnet_id": address.subnet_id, "ip_address": address.ip} for address in several],
    }
    if request.at_least("2.70"):
        view["tag"] = row.shown_spec.tags_by_position().get(port.position)
    return view
