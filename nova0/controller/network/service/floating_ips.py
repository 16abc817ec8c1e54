"""Allocates, associates and releases floating IPs."""

from __future__ import annotations

from typing import Any, NamedTuple

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.network import addresses, quotas, resources
from nova0.controller.network.extensions import dns
from nova0.controller.network.routing import changes, external, floating, router_ports
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow
from nova0.controller.network.service import access, networks
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional


class FloatingIpChanges(Spec, kw_only=True):
    description: str | None = None
    port_id: str | UnsetType | None = UNSET  # None disassociates the floating IP.
    fixed_ip_address: str | None = None


class FloatingIpSpec(FloatingIpChanges, kw_only=True):
    floating_network_id: str
    project_id: str | None = None
    tenant_id: str | None = None
    subnet_id: str | None = None
    floating_ip_address: str | None = None
    dns_name: str | None = None
    dns_domain: str | None = None


class FloatingIp(NamedTuple):
    row: FloatingIpRow
    port: PortRow | None
    port_status: str | None
    forwardings: list[ForwardingRow]


@service_call("network GET /floatingips", needs="reader", resource="floating_ip")
def visible(caller: Caller) -> Any:
    return access.visible(caller, FloatingIpRow)


@service_call("network GET /floatingips/{id}", needs="reader", resource="floating_ip")
def get(caller: Caller, id: str) -> FloatingIp:
    return caller.store.read(lambda: describe(find(caller, id)))


def find(caller: Caller, id: str) -> FloatingIpRow:
    return access.find(caller, FloatingIpRow, id, resources.FLOATING_IP.title)


def describe(row: FloatingIpRow) -> FloatingIp:
    port = PortRow.one("id", row.port_id) if row.port_id else None
    forwardings = floating.forwardings_of(row.id) if row.router_id and not port else []
    return FloatingIp(row, port, port.shown_status() if port else None, forwardings)


@service_call("network POST /floatingips", needs="member", resource="floating_ip")
def create(caller: Caller, spec: FloatingIpSpec) -> FloatingIp:
    created = caller.store.write(lambda: describe(_insert(caller, spec)))
    _update_metadata(caller, created)
    return created


def _insert(caller: Caller, spec: FloatingIpSpec) -> FloatingIpRow:
    project_id, network = (
        access.owner(caller, spec.project_id, spec.tenant_id),
        networks.find(caller, spec.floating_network_id),
    )
    external.check_open(network, caller.context, "floatingip")
    if spec.floating_ip_address and not caller.context.is_admin:
        _check_members_address(network, spec.floating_ip_address)
    quotas.check(resources.FLOATING_IP, project_id)
    name = dns.checked_floating_name(spec.dns_name or "", spec.dns_domain or "")
    row = floating.make(network.id, spec.subnet_id, spec.floating_ip_address, project_id=project_id, **name)
    _apply(caller, row, spec)
    row.save()
    return row


def _check_members_address(network: NetworkRow, address: str) -> None:
    if not network.members_choose_addresses:
        raise errors.Forbidden(
            "floating_ip_address: only an admin may set it. An admin can create the floating IP in your project, or "
            "let members choose LAN addresses with `nova0 network lan --members-choose`.",
            "PolicyNotAuthorized",
        )
    if not addresses.in_pools(
        addresses.subnet_for(address, router_ports.ipv4_subnets(network.id), network.id), address
    ):
        message = f"floating_ip_address: {address} is outside the allocation pools, so only an admin may choose it."
        raise errors.Forbidden(message, "PolicyNotAuthorized")


@service_call("network PUT /floatingips/{id}", needs="member", resource="floating_ip")
def update(
    caller: Caller, id: str, spec: FloatingIpChanges, *, precondition: Precondition = unconditional
) -> FloatingIp:
    def transaction() -> tuple[FloatingIp, FloatingIp]:
        row = find(caller, id)
        precondition(row)
        before = describe(row)
        _apply(caller, row, spec)
        changes.save(row)
        return before, describe(row)

    before, changed = caller.store.write(transaction)
    _update_metadata(caller, before, changed)
    return changed


def _apply(caller: Caller, row: FloatingIpRow, spec: FloatingIpChanges) -> None:
    row.description = or_default(spec.description, row.description)
    port_id, fixed_ip = row.port_id if spec.port_id is UNSET else spec.port_id, spec.fixed_ip_address
    if fixed_ip and not port_id:
        raise errors.BadRequest("Bad floatingip request: fixed_ip_address cannot be specified without a port_id.")
    if not port_id:
        floating.disassociate(row)
    elif fixed_ip or port_id != row.port_id:
        floating.associate(row, access.find(caller, PortRow, port_id, "Port"), fixed_ip)


@service_call("network DELETE /floatingips/{id}", needs="member", resource="floating_ip")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> FloatingIp:
        row = find(caller, id)
        precondition(row)
        before = describe(row)
        floating.remove(row)
        return before

    _update_metadata(caller, caller.store.write(transaction))


def _update_metadata(caller: Caller, *changed: FloatingIp) -> None:
    """Refresh the metadata of the affected servers, which includes their floating IP."""
    ports = [one.port for one in changed if one.port]
    for server in {port.device_id for port in ports if port.server_id}:
        caller.services.guests.update_metadata(server)


@service_call("network GET /floatingip_pools", needs="reader", resource="floating_ip")
def pools(caller: Caller) -> list[SubnetRow]:
    """Return the IPv4 subnets of the external networks that the caller may use."""
    among = external.open_to(caller.context).select(NetworkRow.id).order_by()
    selected = SubnetRow.select().where(SubnetRow.network_id.in_(among), SubnetRow.ip_version == 4)
    return caller.store.read(lambda: list(selected.order_by(SubnetRow.created_at, SubnetRow.id)))
