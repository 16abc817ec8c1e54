"""VPN servers: each is a port of its project, bound to one host, and a list of clients. Inside a store closure."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from ipaddress import IPv4Network
from typing import Any

from oslo_config import cfg, types

from nova0.config import CONF, declare
from nova0.controller import errors
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.network_tables import NetworkRow, PortBindingRow, PortRow
from nova0.controller.hosts import fitting
from nova0.controller.network import allocation, groups, revision
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.spec import VPN_OWNER
from nova0.controller.network.wireguard.tables import Sponsor, VpnClientRow, VpnRow
from nova0.controller.scheduler import network_needs as needs
from nova0.objects.host import MOST_VPN_CLIENTS, MOST_VPNS, VpnClient, VpnState, VpnView

log = logging.getLogger(__name__)

OWNER = VPN_OWNER
CLIENT_RANGES = (IPv4Network("100.127.255.0/24"), IPv4Network("198.19.255.0/24"))  # that few people have at home

declare(
    [
        cfg.IntOpt(
            "vpns_per_project",
            default=2,
            min=0,
            help="Maximum VPN servers (`nova0 vpn`) per project. Each serves one network and opens a UDP port on a "
            "host. 0: no VPN servers can be created.",
        ),
        cfg.Opt(
            "vpn_ports",
            type=types.Range(min=1024, max=65535),
            default="51821-51920",
            help="UDP port range (FIRST-LAST) for VPN servers. Each uses one port on its host.",
        ),
    ]
)


def of_project(project_id: str) -> list[VpnRow]:
    """The oldest first."""
    return VpnRow.where("project_id = ? ORDER BY created_at, id", project_id)


def clients_of(vpn_id: str) -> list[VpnClientRow]:
    """The oldest first."""
    return VpnClientRow.where("vpn_id = ? ORDER BY created_at, id", vpn_id)


def make(project_id: str, network: NetworkRow, host: str | None, liveness: Liveness) -> VpnRow:
    """On that host; else on the controller's machine, else on any that is up and can carry the network. Its port is in
    the project's default security group. ApiError 400, 403, 409."""
    others = of_project(project_id)
    for other in others:
        if other.network_id == network.id:
            raise errors.Conflict(f"VPN {other.id} already connects to network {network.id}: add a client to that VPN.")
    if len(others) >= CONF.vpns_per_project:
        raise errors.Forbidden(f"A project can have at most {CONF.vpns_per_project} VPNs (option vpns_per_project).")
    if network.external:
        raise errors.BadRequest(f"network_id: {network.id} is an external network, which a VPN cannot connect to.")
    vpn_id, secured = new_id(), network.port_security_enabled
    port = allocation.port(
        network,
        fixed=(),
        name="vpn",
        project_id=project_id,
        device_id=vpn_id,
        device_owner=OWNER,
        port_security_enabled=secured,
        security_groups=[groups.default_group(project_id).id] if secured else [],
    )
    router_ports.give_ipv4(port)
    host, listen_port = _place(host, liveness, needs.of_ports([port.id]))
    PortBindingRow.create(port_id=port.id, host=host, generation=0, active=True)
    announce(host)
    where = {"network_id": network.id, "port_id": port.id, "host": host, "listen_port": listen_port}
    return VpnRow.create(id=vpn_id, project_id=project_id, **where)


def _place(wanted: str | None, liveness: Liveness, needed: needs.Needs) -> tuple[str, int]:
    known = {row.host for row in HostRow.select(HostRow.host)} - liveness.evicted
    if wanted is not None and wanted not in known:
        raise errors.BadRequest(f"host: there is no host {wanted}.")
    able = known & liveness.up & ({wanted} if wanted else known)
    if not able:
        raise errors.Conflict(f"Host {wanted} is not up." if wanted else "No host is up that could run a VPN.")
    refusals = []
    for host in sorted(able, key=lambda host: (host != liveness.own, host)):
        if why := needed.refusal_of(host):
            refusals.append(why)
            continue
        taken = {row.listen_port for row in VpnRow.where("host = ?", host)}
        free = next((port for port in CONF.vpn_ports if port not in taken), None)
        if free is not None and len(taken) < MOST_VPNS:
            return host, free
    if len(refusals) == len(able):
        raise errors.Conflict(f"No host that could run the VPN can connect to its network: {refusals[0]}.")
    raise errors.Conflict(f"No UDP port is free for a VPN: each host can use at most {MOST_VPNS} ports from vpn_ports.")


def remove(row: VpnRow) -> list[str]:
    """With its port and its clients. Returns the networks whose hosts are to hear of it."""
    affected = revision.ports_changed(PortRow.where("id = ?", row.port_id))
    port_deleted(row.port_id)
    router_ports.remove(row.port_id)
    floating.follow([row.port_id])
    return affected


def port_deleted(port_id: str) -> None:
    """A VPN goes with its port: so whatever clears a project out need not know of VPNs."""
    if (row := VpnRow.one("port_id", port_id)) is not None:
        VpnClientRow.delete().where(VpnClientRow.vpn_id == row.id).execute()
        row.delete_instance()
        announce(row.host)


def forget_host(host: str) -> None:
    """Delete the VPNs of a host that leaves the cloud, because only that host has their private keys."""
    for row in VpnRow.where("host = ?", host):
        log.warning("deleting VPN %s of project %s, because its host %s has left", row.id, row.project_id, host)
        remove(row)


def add_client(row: VpnRow, name: str, public_key: str, sponsors: list[Sponsor] | None = None) -> VpnClientRow:
    """With an address that no subnet of the network has. ApiError 403, 409."""
    others = clients_of(row.id)
    if any(other.name == name for other in others):
        raise errors.Conflict(f"name: VPN {row.id} already has a client {name}: revoke it, or choose another name.")
    if public_key in (row.public_key, *(other.public_key for other in others)):
        raise errors.Conflict(f"public_key: VPN {row.id} has that key already: each client needs its own.")
    if len(others) >= MOST_VPN_CLIENTS:
        raise errors.Forbidden(f"A VPN can have at most {MOST_VPN_CLIENTS} clients: revoke one.")
    subnets = [IPv4Network(subnet.cidr) for subnet in router_ports.ipv4_subnets(row.network_id)]
    apart = (one for one in CLIENT_RANGES if not any(map(one.overlaps, subnets)))
    taken = {other.address for other in others}
    address = next((str(ip) for one in apart for ip in one.hosts() if str(ip) not in taken), None)
    if address is None:
        ranges = " and ".join(map(str, CLIENT_RANGES))
        raise errors.Conflict(
            f"Network {row.network_id} overlaps {ranges}, but one of these ranges must be free for VPN clients."
        )
    _changed(row)
    return VpnClientRow.create(vpn_id=row.id, name=name, public_key=public_key, address=address, sponsors=sponsors)


def revoke(row: VpnRow, client: VpnClientRow) -> None:
    client.delete_instance()
    _changed(row)


def toggle_suspension(client: VpnClientRow) -> str:
    """Suspend or resume a client, and return the host that must be notified."""
    row = VpnRow.known("id", client.vpn_id)
    VpnClientRow.change({"id": client.id}, is_suspended=not client.is_suspended)
    VpnRow.change({"id": row.id}, revision=row.revision + 1)
    return str(row.host)


def announce(host: str) -> None:
    """Have a host fetch its VPNs after this transaction."""
    notify_hosts("network", f"vpns:{host}")


def _changed(row: VpnRow) -> None:
    row.revision += 1
    row.save()
    announce(row.host)


def views_for(host: str) -> list[VpnView]:
    """All that `host` must run."""
    return fitting.each("VPN", VpnRow.where("host = ? ORDER BY id", host), lambda row: row.id, _view)


def _view(row: VpnRow) -> VpnView:
    return VpnView(
        id=row.id,
        revision=row.revision,
        network_id=row.network_id,
        port_id=row.port_id,
        listen_port=row.listen_port,
        clients=tuple(
            VpnClient(public_key=one.public_key, address=one.address)
            for one in clients_of(row.id)
            if not one.is_suspended
        ),
    )


def news(host: str, states: Iterable[VpnState]) -> list[tuple[VpnRow, dict[str, Any]]]:
    """Those of that host's own VPNs of which it reports something new, with the values."""
    rows, found = {row.id: row for row in VpnRow.where("host = ?", host)}, []
    for state in states:
        row = rows.pop(state.id, None)
        if row is not None and row.applied <= state.revision <= row.revision:
            values = {"applied": state.revision, "public_key": state.public_key or row.public_key, "error": state.error}
            if any(getattr(row, key) != value for key, value in values.items()):
                found.append((row, values))
    return found


def reported(host: str, states: Iterable[VpnState]) -> None:
    """Keep what is new; the port of one that runs is ACTIVE."""
    for row, values in news(host, states):
        VpnRow.change({"id": row.id}, **values)
        port, status = PortRow.known("id", row.port_id), "DOWN" if values["error"] else "ACTIVE"
        if port.status != status:
            PortRow.change({"id": port.id}, status=status, revision=port.revision + 1, updated_at=now())
