"""Checks which port attributes a caller may set. Call these functions inside a transaction."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow, PortRow, SecurityGroupRow
from nova0.controller.network import bindings, gateway_ports
from nova0.controller.network.groups import check_alike, default_group
from nova0.controller.network.physical import segments
from nova0.controller.network.service.arguments import or_default
from nova0.controller.network.service.port_specs import PortChanges


def check_admin_attributes(caller: Caller, spec: PortChanges) -> None:
    for key, value in spec.given("binding:host_id", "binding:profile").items():
        if value and not caller.context.is_admin:
            raise errors.Forbidden(f"{key}: only an admin may set it.", "PolicyNotAuthorized")


def check_device(spec: PortChanges, row: PortRow | None = None) -> None:
    """Refuse reserved owners and server IDs, so that nobody can attach a port to another project's server."""
    owner, device = spec.device_owner or "", spec.device_id or ""
    if row is not None and (owner, device) == (row.device_owner, row.device_id):
        return
    if owner.startswith("network:") and (row is None or owner != row.device_owner):
        raise errors.Forbidden(f"device_owner: {owner} is reserved for internal use.", "PolicyNotAuthorized")
    result = PortRow(
        device_owner=or_default(spec.device_owner, row.device_owner if row else ""),
        device_id=or_default(spec.device_id, row.device_id if row else ""),
    )
    if result.server_id and not (row and row.server_id):
        message = f"device_owner: only the Compute API can set {result.device_owner} together with a device_id."
        raise errors.Forbidden(message, "PolicyNotAuthorized")
    kept = row is not None and device == row.device_id
    if device and not kept and InstanceRow.one("uuid", device) is not None:
        raise errors.BadRequest(f"device_id: {device} is a server. Use the Compute API to attach a port to it.")


def check_owner_attributes(caller: Caller, network: NetworkRow, spec: PortChanges) -> None:
    """Refuse attributes that would let a project spoof other users of a shared network."""
    for key in ("port_security_enabled", "mac_address", "allowed_address_pairs"):
        if getattr(spec, key) not in (None, []) and not caller.context.can_see(network.project_id):
            raise errors.Forbidden(f"{key}: only the network's owner may set it.", "PolicyNotAuthorized")
    for one in spec.fixed_ips or ():
        segments.check_named(network, one.get("ip_address") or "", caller.context)
        gateway_ports.check_allowed(network, one.get("ip_address") or "", caller.context)


def groups_for(caller: Caller, project_id: str, wanted: list[str] | None, secure: bool) -> list[str]:
    """Return the IDs of a port's security groups. None selects the default group."""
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
    known = {id for id, owner in owners if caller.context.can_see(owner)}
    for id in wanted:
        if id not in known:
            raise errors.NotFound.of("Security group", id, "SecurityGroupNotFound")
    check_alike(wanted)
    return wanted


def free_mac(network_id: str, mac: str) -> str:
    """Return `mac`, or raise Conflict if it is in use on the network."""
    if (
        PortRow.get_or_none(network_id=network_id, mac_address=mac) is not None
        or NetworkRow.get_or_none(id=network_id, gateway_mac=mac) is not None
    ):
        raise errors.Conflict(
            f"Unable to complete operation for network {network_id}. The mac address {mac} is in use.",
            "MacAddressInUse",
        )
    return mac


def check_attached(row: PortRow, spec: PortChanges) -> None:
    """Refuse changes that are not possible while a server uses the port."""
    if not row.server_id:
        return
    for key, current in (
        ("device_id", row.device_id),
        ("device_owner", row.device_owner),
        ("mac_address", row.mac_address),
    ):
        if getattr(spec, key) not in (None, current):
            raise errors.Conflict(f"{key}: port {row.id} is in use by server {row.device_id}.", "PortInUse")
    if spec.fixed_ips == []:
        message = (
            f"fixed_ips: port {row.id} is in use by server {row.device_id} and must keep an address: detach it first."
        )
        raise errors.Conflict(message, "PortInUse")
    if (host := spec.host) and host != bindings.hosts_of([row.id]).get(row.id):
        message = f"binding:host_id: port {row.id} is in use by server {row.device_id}: migrate the server instead."
        raise errors.Conflict(message, "PortInUse")
