"""Floating IPs through compute, to 2.35, and by actions of a server, to 2.43: the network service's own,
in the words of Nova's older clients."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.compute.network_errors import compute_statuses
from nova0.controller.api.compute.server_actions import PATH
from nova0.controller.api.network import if_match
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.formats import validation as v
from nova0.controller.network.routing import external
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.network.service import access, floating_ips
from nova0.controller.servers import instances

_IPS, _LAST, _LAST_ACTION = "/os-floating-ips", "2.35", "2.43"
_CREATE = v.or_null(v.obj({"pool": v.or_null(v.TEXT)}, extra=True))
_ADDRESS = v.obj({"address": v.IP}, ["address"])
_ADD = v.obj({"address": v.IP, "fixed_address": v.IP}, ["address"])


def _view(row: FloatingIpRow) -> dict[str, Any]:
    port = PortRow.one("id", row.port_id) if row.port_id else None
    return {
        "id": row.id,
        "ip": row.address,
        "pool": NetworkRow.known("id", row.network_id).name or row.network_id,
        "fixed_ip": row.fixed_ip,
        "instance_id": port.device_id if port and port.server_id else None,
    }


def _pools(request: Request) -> list[NetworkRow]:
    return request.store.read(lambda: list(external.open_to(request.context)))


@route("GET", "/os-floating-ip-pools", until=_LAST, returns={"floating_ip_pools": [{"name": object}]})
def pools(request: Request) -> dict[str, Any]:
    return {"floating_ip_pools": [{"name": row.name or row.id} for row in _pools(request)]}


@route("GET", _IPS, until=_LAST, returns={"floating_ips": object})
def index(request: Request) -> dict[str, Any]:
    own = "project_id = ? ORDER BY created_at, id", request.context.project_id
    return {"floating_ips": request.store.read(lambda: [_view(row) for row in FloatingIpRow.where(*own)])}


@route("GET", f"{_IPS}/<id>", until=_LAST, returns={"floating_ip": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"floating_ip": request.store.read(lambda: _view(floating_ips.find(request, id)))}


@route("POST", _IPS, needs="member", until=_LAST, body=_CREATE, returns={"floating_ip": object})
def create(request: Request) -> dict[str, Any]:
    """Without a pool: from the default external network, else the oldest."""
    pool = (request.body or {}).get("pool")
    found = [row.id for row in _pools(request) if not pool or pool in (row.id, row.name)]
    if not found:
        raise errors.NotFound("Floating IP pool not found.")
    if pool and len(found) > 1:
        raise errors.BadRequest(f"Multiple floating IP pool matches found for name '{pool}': use an ID.")
    with compute_statuses():
        created = floating_ips.create(request, floating_ips.FloatingIpSpec(floating_network_id=found[0]))
    return show(request, created.row.id)


@route("DELETE", f"{_IPS}/<id>", needs="member", until=_LAST, success=202)
def delete(request: Request, id: str) -> None:
    with compute_statuses():
        floating_ips.delete(request, id, precondition=if_match.of(request))


def _named(request: Request) -> list[FloatingIpRow]:
    """External networks may have the same range. ApiError 404."""
    rows = list(access.visible(request, FloatingIpRow).where(FloatingIpRow.address == request.body["address"]))
    if not rows:
        raise errors.NotFound("floating IP not found")
    return rows


@route("POST", PATH, action="addFloatingIp", needs="member", until=_LAST_ACTION, success=202, body=_ADD)
def add_floating_ip(request: Request, server_id: str) -> None:
    """Without `fixed_address`: to the server's first."""

    def closure() -> tuple[str, floating_ips.FloatingIpChanges]:
        instances.get(server_id, request.context)
        wanted, own = request.body.get("fixed_address"), instances.addresses_of([server_id])[server_id]
        fixed = next((one for one in own if one.version == 4 and wanted in (None, one.ip)), None)
        if fixed is None:
            raise errors.BadRequest(f"Unable to associate floating IP: instance {server_id} has no such fixed IP.")
        row, *others = _named(request)
        if others:
            raise errors.Conflict(f"Multiple floating IPs are found for address {row.address}.")
        return row.id, floating_ips.FloatingIpChanges(port_id=fixed.port_id, fixed_ip_address=fixed.ip)

    id, change = request.store.read(closure)
    try:
        with compute_statuses():
            floating_ips.update(request, id, change, precondition=if_match.of(request))
    except errors.NotFound as error:
        raise errors.BadRequest(f"Unable to associate floating IP: {error.message}") from None


@route("POST", PATH, action="removeFloatingIp", needs="member", until=_LAST_ACTION, success=202, body=_ADDRESS)
def remove_floating_ip(request: Request, server_id: str) -> None:
    def closure() -> str:
        instances.get(server_id, request.context)
        for row in _named(request):
            if _view(row)["instance_id"] == server_id:
                return row.id
        raise errors.Conflict(f"Floating IP {request.body['address']} is not associated with instance {server_id}.")

    id = request.store.read(closure)
    with compute_statuses():
        floating_ips.update(
            request, id, floating_ips.FloatingIpChanges(port_id=None), precondition=if_match.of(request)
        )
