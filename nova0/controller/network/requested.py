"""The `networks` of a server create: which may be asked for, refused in Neutron's words. Inside a store closure."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortRow, SubnetRow
from nova0.controller.network import addresses, allocation, gateway_ports, sharing
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.physical import segments
from nova0.controller.network.routing import external

Wanted = list[dict[str, Any]]  # [{"uuid" | "port", "fixed_ip"?, "tag"?}]


def validate_request(context: RequestContext, requested: Any, count: int = 1) -> Wanted | str:
    """`requested` ("auto", "none", None or a list) as it is to be kept with the server: a list, or "none".

    None and "auto" become the one network the project may use. ApiError 400, 403, 409 for what can't be.
    """
    if requested == "none":
        return "none"
    if requested is None or requested == "auto":
        return _only_network(context, count, must=requested == "auto")
    seen_ports: set[str] = set()
    seen_networks: set[str] = set()  # looked at once: to count what is free takes a while
    kept: Wanted = []
    for one in requested:
        entry = {key: one[key] for key in ("uuid", "port", "fixed_ip", "tag") if one.get(key) is not None}
        if "port" in entry:
            _check_port(context, entry, count)
            if entry["port"] in seen_ports:
                raise errors.BadRequest(f"networks: port {entry['port']} is specified twice.")
            seen_ports.add(entry["port"])
            entry.pop("uuid", None)
        elif "uuid" in entry:
            if "fixed_ip" in entry or entry["uuid"] not in seen_networks:
                _check_network(context, entry, count)
            if "fixed_ip" not in entry:
                seen_networks.add(entry["uuid"])
        else:
            raise errors.BadRequest("networks: each entry needs uuid or port.")
        kept.append(entry)
    return kept or _only_network(context, count, must=False)


def usable(project_id: str) -> list[NetworkRow]:
    """Those with a subnet that a server gets without naming one: the project's own, and what an admin shares with all.
    Not what is shared with it alone: any stranger could do that, and have its servers on their network."""
    table = NetworkRow
    rows = table.select().where((table.project_id == project_id) | table.shared, ~table.external)
    return [row for row in rows.order_by(table.created_at) if allocation.subnets_of(row.id)]


def _only_network(context: RequestContext, count: int, *, must: bool) -> Wanted | str:
    found = usable(context.project_id)
    if len(found) > 1:
        raise errors.Conflict("Multiple possible networks found, use a Network ID to be more specific.")
    if not found:
        if must:
            raise errors.BadRequest(
                "Unable to automatically allocate a network: the project has no network. Create one first."
            )
        return "none"
    entry = {"uuid": found[0].id}
    _check_network(context, entry, count)
    return [entry]


def _usable_subnets(context: RequestContext, network_id: str) -> list[SubnetRow]:
    """Return the subnets of a network. Raise ApiError unless the caller may connect a server to it."""
    row = NetworkRow.one("id", network_id)
    if row is None or not (sharing.may_use(row, context) or external.is_open(row, context)):
        raise errors.BadRequest(f"Network {network_id} could not be found.")
    sharing.check_plugs_into(row, context)
    if not (subnets := allocation.subnets_of(row.id)):
        raise errors.BadRequest(f"Network {row.id} requires a subnet in order to boot instances on.")
    return subnets


def _check_network(context: RequestContext, entry: dict[str, Any], count: int) -> None:
    subnets = _usable_subnets(context, entry["uuid"])
    wanted = entry.get("fixed_ip")
    if wanted is not None:
        row = NetworkRow.known("id", entry["uuid"])
        if count > 1:
            raise errors.BadRequest("Invalid fixed IP Address: one address can't be given to several servers.")
        wanted = entry["fixed_ip"] = addresses.canonical("fixed_ip", wanted)
        subnet = addresses.subnet_for(wanted, subnets, row.id)
        segments.check_named(row, wanted, context)
        gateway_ports.check_allowed(row, wanted, context)
        if ipv6.is_automatic(subnet):
            allocation.check_automatic(subnet, wanted, None)
        if addresses.is_taken(subnet, wanted):
            raise errors.BadRequest(f"Fixed IP address {wanted} is already in use.")
        return
    for family in allocation.families([subnet for subnet in subnets if not ipv6.is_automatic(subnet)]):
        if not addresses.has_free(family, count):
            raise errors.BadRequest(f"No more fixed IP addresses on network {entry['uuid']}: {count} requested.")


def _check_port(context: RequestContext, entry: dict[str, Any], count: int) -> None:
    row = PortRow.get_or_none(PortRow.id == entry["port"])
    if row is None or not context.can_see(row.project_id):
        raise errors.BadRequest(f"Port id {entry['port']} could not be found.")
    if "fixed_ip" in entry:
        raise errors.BadRequest(f"networks: fixed_ip cannot be specified together with port {row.id}.")
    if count > 1:
        raise errors.BadRequest("Unable to launch multiple instances with a single configured port ID.")
    if row.device_id:
        raise errors.Conflict(f"Port {row.id} is still in use.")
    if int(row.mac_address[:2], 16) & 1:
        raise errors.BadRequest(
            f"Port {row.id} has a multicast address ({row.mac_address}) and cannot be attached to a server."
        )
    if FixedAddressRow.get_or_none(FixedAddressRow.port_id == row.id) is None:
        raise errors.BadRequest(f"Port {row.id} requires a FixedIP in order to be used.")
