"""What a port may be given, and by whom: refused before anything is written. Inside a store closure."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.request import Request
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow, PortRow, SecurityGroupRow
from nova0.controller.network import bindings, gateway_ports
from nova0.controller.network.groups import check_alike, default_group
from nova0.controller.network.physical import segments

_ADMIN_ONLY = ("binding:host_id", "binding:profile")


def only_admin(request: Request, item: dict[str, Any]) -> None:
    for key in _ADMIN_ONLY:
        if item.get(key) and not request.context.is_admin:
            raise errors.Forbidden(f"{key}: only an admin may set it.", "PolicyNotAuthorized")


def not_a_servers(item: dict[str, Any], row: PortRow | None = None) -> None:
    """Only a boot gives a port to a server: else a stranger's port could be hung on somebody's guest."""
    owner, device = item.get("device_owner") or "", item.get("device_id") or ""
    if row is not None and (owner, device) == (row.device_owner, row.device_id):
        return
    if owner.startswith(("compute:", "network:")) and (row is None or owner != row.device_owner):
        raise errors.Forbidden(f"device_owner: {owner} is reserved for internal use.", "PolicyNotAuthorized")
    kept = row is not None and device == row.device_id
    if device and not kept and InstanceRow.one("uuid", device) is not None:
        raise errors.BadRequest(f"device_id: {device} is a server. Use the Compute API to attach a port to it.")


def own_network(request: Request, network: NetworkRow, item: dict[str, Any]) -> None:
    """On a shared network a project may not weaken what its neighbours rely on."""
    for key in ("port_security_enabled", "mac_address", "allowed_address_pairs"):
        if item.get(key) not in (None, []) and not request.context.can_see(network.project_id):
            raise errors.Forbidden(f"{key}: only the network's owner may set it.", "PolicyNotAuthorized")
    for one in item.get("fixed_ips") or ():
        segments.check_named(network, one.get("ip_address") or "", request.context)
        gateway_ports.check_allowed(network, one.get("ip_address") or "", request.context)


def groups_for(request: Request, project_id: str, wanted: list[str] | None, secure: bool) -> list[str]:
    if not secure:
        if wanted:
            raise errors.Conflict(
                "Port security must be enabled in order to have security groups on a port.",
                "PortSecurityAndIPRequiredForSecurityGroups",
            )
        return []
    if wanted is None:
        return [default_group(project_id).id]
    table = SecurityGroupRow
    owners: Any = table.select(table.id, table.project_id).where(table.id.in_(wanted)).tuples()
    known = {id for id, owner in owners if request.context.can_see(owner)}
    for id in wanted:
        if id not in known:
            raise errors.NotFound.of("Security group", id, "SecurityGroupNotFound")
    check_alike(wanted)
    return wanted


def free_mac(network_id: str, mac: str) -> str:
    """The same. ApiError 409 for one that the network has."""
    if (
        PortRow.get_or_none(network_id=network_id, mac_address=mac) is not None
        or NetworkRow.get_or_none(id=network_id, gateway_mac=mac) is not None
    ):
        raise errors.Conflict(
            f"Unable to complete operation for network {network_id}. The mac address {mac} is in use.",
            "MacAddressInUse",
        )
    return mac


def not_under_a_guest(row: PortRow, item: dict[str, Any]) -> None:
    """What a running guest has can't be changed under it."""
    if not row.device_owner.startswith("compute:"):
        return
    for key, now_is in (
        ("device_id", row.device_id),
        ("device_owner", row.device_owner),
        ("mac_address", row.mac_address),
    ):
        if key in item and item[key] != now_is:
            raise errors.Conflict(f"{key}: port {row.id} is in use by server {row.device_id}.", "PortInUse")
    if item.get("fixed_ips") == []:
        message = (
            f"fixed_ips: port {row.id} is in use by server {row.device_id} and must keep an address: detach it first."
        )
        raise errors.Conflict(message, "PortInUse")
    if (host := item.get("binding:host_id")) and host != bindings.hosts_of([row.id]).get(row.id):
        message = f"binding:host_id: port {row.id} is in use by server {row.device_id}: migrate the server instead."
        raise errors.Conflict(message, "PortInUse")
