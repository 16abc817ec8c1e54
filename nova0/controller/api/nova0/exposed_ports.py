"""TCP ports of hosts that lead to ports of a project's servers: list, make, remove."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import urlsplit

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.errors import ApiError, BadRequest, Conflict, Forbidden, NotFound
from nova0.controller.hosts import host_records
from nova0.controller.network import exposure, gateway_ports
from nova0.controller.network import facade as networks
from nova0.controller.network.exposure import ExposedPortRow
from nova0.controller.network.trace import rules
from nova0.controller.network.trace.model import StoreModel
from nova0.objects.network.topology import METADATA, PROTOCOLS, FixedIpv4, Port

TRIES = 10  # of ports that the store takes for free, and other programs have
_PORT = {"type": "integer", "minimum": 1, "maximum": 65535}
_FIELDS = {"server_id": v.UUID, "port": _PORT, "host_port": _PORT, "host": v.NAME}


@route("GET", "/exposed-ports", needs="reader")
def index(request: Request) -> dict[str, Any]:
    """An administrator gets those of all projects, and the names of their hosts."""
    own = ("TRUE",) if request.context.is_admin else ("project_id = ?", request.project_id)
    up = {one.host for one in request.services.hosts.all() if one.alive}

    def closure() -> list[dict[str, Any]]:
        return _views(request, ExposedPortRow.where(f"{own[0]} ORDER BY host, host_port", *own[1:]), up)

    return {"exposed_ports": request.store.read(closure)}


@route(
    "POST",
    "/exposed-ports",
    needs="member",
    success=201,
    also=(409, 503),
    body=v.wrapped("exposed_port", _FIELDS, ["server_id", "port"]),
)
def create(request: Request) -> dict[str, Any]:
    """Answers when the host listens: the controller's machine if that is a host, else the one that has the server now;
    an administrator may name another. 409 the port is taken, 503 that host cannot listen."""
    if "host" in request.body["exposed_port"] and not request.context.is_admin:
        raise Forbidden("host: only an administrator can choose the listening host.")
    services = request.services
    own = next((one.host for one in services.hosts.all() if one.is_own), None)
    barred = {urlsplit(url).port or 0 for url in (services.public_url, *services.own_urls.values())}
    for _ in range(TRIES):
        row, is_listening = request.store.write(partial(_add, request, own, barred)), False
        try:
            is_listening = services.guests.expose(row.host, row.id)
        except Exception as error:
            why = services.redacted(request.context, getattr(error, "message", None) or str(error))
            raise ApiError(503, f"The port could not be exposed: {why}") from error
        finally:
            if not is_listening:
                request.store.write(partial(exposure.remove_all, "id", row.id))
        if is_listening:
            return {"exposed_port": request.store.read(partial(_views, request, [row], {row.host}))[0]}
        barred.add(row.host_port)
    raise Conflict(
        f"The first {TRIES} unallocated ports on the host are in use by other programs: specify a host port."
    )


@route("DELETE", "/exposed-ports/<exposed_id>", needs="member", success=204)
def delete(request: Request, exposed_id: str) -> None:
    """Its connections end."""

    def closure() -> None:
        row = ExposedPortRow.one("id", exposed_id)
        if row is None or not request.context.can_see(row.project_id):
            raise NotFound.of("Exposed port", exposed_id)
        exposure.remove_all("id", row.id)

    request.store.write(closure)


def _add(request: Request, own_host: str | None, barred: set[int]) -> ExposedPortRow:
    wanted = request.body["exposed_port"]
    server = instances.get(wanted["server_id"], request.context)
    if not server.host or not any(port.ip for port in networks.ports_of(server.uuid)):
        raise Conflict(f"Instance {server.uuid} has no host or no IPv4 address yet.")
    host = wanted.get("host") or (own_host if own_host and HostRow.one("host", own_host) else server.host)
    if HostRow.one("host", host) is None:
        raise BadRequest(f"host: {host} could not be found. Run `nova0 agents` to list the hosts.")
    is_admin = request.context.is_admin
    return exposure.add(server, wanted["port"], host, wanted.get("host_port"), barred, is_admin=is_admin)


def _views(request: Request, rows: list[ExposedPortRow], up: set[str]) -> list[dict[str, Any]]:
    """`blocked`: what to type where the server's security groups do not let it in."""
    addresses = host_records.reported("address", HostRow.host.in_(list({row.host for row in rows})))
    ports, model = networks.ports_of_each(list({row.server_id for row in rows})), StoreModel(request.context)
    return [
        {name: getattr(row, name) for name in ("id", "project_id", "server_id", "port", "host_port")}
        | {
            "server_name": InstanceRow.known("uuid", row.server_id).name,
            "address": addresses.get(row.host) or "127.0.0.1",
            "host": row.host if request.context.is_admin else None,
            "host_is_up": row.host in up,
            "blocked": _blocked(model, ports[row.server_id], row.port),
        }
        for row in rows
    ]


def _blocked(model: StoreModel, ports: list[Port], number: int) -> str | None:
    """Connections come to its first IPv4 address, from that of the network's own namespace."""
    port, own = next(((p, one) for p in ports for one in p.addresses if isinstance(one, FixedIpv4)), (None, None))
    if port is None or own is None:
        return "openstack server add network SERVER NETWORK"
    gateway = None if NetworkRow.known("id", port.network_id).physical_network else own.gateway  # there another's
    if gateway_ports.is_guest(gateway_ports.holder(port.network_id, gateway)):
        gateway = None
    packet = rules.Packet(source=gateway or METADATA, destination=own.ip, protocol=PROTOCOLS["tcp"], port=number)
    needed = [("ingress", packet), *([] if port.stateful else [("egress", packet.answer())])]
    lacking = [(way, one) for way, one in needed if port.port_security and not rules.allowing(port, way, one)]
    group = model.group(port) if lacking else None
    return " && ".join(rules.command(port, group and group[0], way, one, packet.source) for way, one in lacking) or None
