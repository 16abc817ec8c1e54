"""WireGuard servers that lead to a network of a project, and their clients. No private key comes here."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.compute.views import times
from nova0.controller.api.network import limits, listing, ports
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.errors import BadRequest, Forbidden, NotFound
from nova0.controller.hosts import host_records, privacy
from nova0.controller.network import requested, revision, sharing
from nova0.controller.network.routing import router_ports
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.wireguard import vpns
from nova0.controller.network.wireguard.tables import VpnClientRow, VpnRow
from nova0.objects.fields import WIREGUARD_KEY, one_machines
from nova0.objects.host import VPN_MTU

_CREATE = v.wrapped("vpn", {"project_id": v.NAME, "network_id": v.UUID, "host": v.NAME}, [])
_CLIENT = {
    "name": {"type": "string", "pattern": "[A-Za-z0-9][A-Za-z0-9._@-]*", "maxLength": 64},
    "public_key": {"type": "string", "pattern": WIREGUARD_KEY, "maxLength": 44},
}


@route("GET", "/vpns", needs="reader", query={"project_id": v.NAME})
def index(request: Request) -> dict[str, Any]:
    project_id = _project(request, request.query.get("project_id"))
    return {"vpns": request.store.read(lambda: [_view(request, row) for row in vpns.of_project(project_id)])}


@route("GET", "/vpns/<vpn_id>", needs="reader")
def show(request: Request, vpn_id: str) -> dict[str, Any]:
    return {"vpn": request.store.read(lambda: _view(request, _get(request, vpn_id)))}


@route("POST", "/vpns", needs="member", success=201, body=_CREATE, also=(409,))
def create(request: Request) -> dict[str, Any]:
    """It is PENDING until its host has reported its key."""
    wanted, liveness = request.body["vpn"], Liveness.of(request.services.hosts)
    project_id = _project(request, wanted.get("project_id"))
    if "host" in wanted and not request.context.is_admin:
        raise Forbidden("host: only an admin may choose it.")

    def closure() -> tuple[list[str], dict[str, Any]]:
        if ProjectRow.one("id", project_id) is None:
            raise BadRequest(f"project_id: there is no project {project_id}.")
        network = _network(request, project_id, wanted.get("network_id"))
        limits.check(ports.RESOURCE, project_id)
        row = vpns.make(project_id, network, wanted.get("host"), liveness)
        return revision.ports_changed([PortRow.known("id", row.port_id)]), _view(request, row)

    affected, made = request.store.write(closure)
    listing.tell(request, affected)
    return {"vpn": made}


@route("DELETE", "/vpns/<vpn_id>", needs="member", success=204)
def delete(request: Request, vpn_id: str) -> None:
    listing.tell(request, request.store.write(lambda: vpns.remove(_get(request, vpn_id))))


@route(
    "POST",
    "/vpns/<vpn_id>/clients",
    needs="member",
    success=201,
    body=v.wrapped("client", _CLIENT, list(_CLIENT)),
    also=(409,),
)
def add_client(request: Request, vpn_id: str) -> dict[str, Any]:
    """It is let in once the VPN is ACTIVE again."""
    wanted = request.body["client"]
    return {"client": _client(request.store.write(lambda: vpns.add_client(_get(request, vpn_id), **wanted)))}


@route("DELETE", "/vpns/<vpn_id>/clients/<client_id>", needs="member", success=204)
def revoke_client(request: Request, vpn_id: str, client_id: str) -> None:
    """It is out once the VPN is no longer PENDING."""

    def closure() -> None:
        row, client = _get(request, vpn_id), VpnClientRow.one("id", client_id)
        if client is None or client.vpn_id != row.id:
            raise NotFound.of("VPN client", client_id)
        vpns.revoke(row, client)

    request.store.write(closure)


def _project(request: Request, asked: str | None) -> str:
    if asked and not request.context.can_see(asked):
        raise Forbidden("project_id: only an admin may specify another project.")
    return asked or request.project_id


def _get(request: Request, vpn_id: str) -> VpnRow:
    row = VpnRow.one("id", vpn_id)
    if row is None or not request.context.can_see(row.project_id):
        raise NotFound.of("VPN", vpn_id)
    return row


def _network(request: Request, project_id: str, network_id: str | None) -> NetworkRow:
    """One that a server of the caller could be on; unless it is named, the project's only one."""
    if network_id is None:
        found = requested.usable(project_id)
        found = [row for row in found if row.project_id == project_id] or found
        if len(found) != 1:
            raise BadRequest(f"network_id is required, because the project has {len(found)} networks with a subnet.")
        return found[0]
    row = NetworkRow.one("id", network_id)
    if row is None or not sharing.may_use(row, request.context):
        raise NotFound.of("Network", network_id)
    return row


def _view(request: Request, row: VpnRow) -> dict[str, Any]:
    reached = host_records.reported("address", HostRow.host == row.host).get(row.host)
    return {
        **{name: getattr(row, name) for name in ("id", "project_id", "network_id", "port_id", "public_key")},
        "error": row.error and privacy.for_caller(request.context, row.error),
        **({"host": row.host} if request.context.is_admin else {}),
        "status": "PENDING" if row.applied < row.revision else "ERROR" if row.error else "ACTIVE",
        "endpoint_address": reached if isinstance(reached, str) and one_machines(reached) else None,
        "endpoint_port": row.listen_port,
        "address": next((held.ip for held in router_ports.held_by(row.port_id)), None),
        "routes": [subnet.cidr for subnet in router_ports.ipv4_subnets(row.network_id)],
        "mtu": min(NetworkRow.known("id", row.network_id).mtu, VPN_MTU),
        "clients": [_client(client) for client in vpns.clients_of(row.id)],
    }


def _client(row: VpnClientRow) -> dict[str, Any]:
    shown = {name: getattr(row, name) for name in ("id", "name", "public_key", "address")}
    return shown | {"created_at": times.seconds_z(row.created_at)}
