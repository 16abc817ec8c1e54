"""Elastic IP addresses, which are the floating IPs that outlive their servers."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import kinds, public_ips, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, derived_id, invalid, missing
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import ADDRESS
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import server_ports
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.network.service import floating_ips
from nova0.controller.servers.instances import require_local

_UPDATE = "network PUT /floatingips/{id}"


@action("network POST /floatingips", fixed={"PublicIpv4Pool": ("amazon",)})
def allocate_address(
    account: Account, domain: str = "vpc", network_border_group: str = "", tag_specifications: Sequence[Item] = ()
) -> Item:
    if domain not in ("vpc", "standard"):  # Without EC2-Classic, both mean vpc.
        raise invalid(f"Invalid value '{domain}' for domain.")
    public_ips.check_border_group(account, network_border_group)
    row = public_ips.allocate(account, public_ips.network(account).id)
    tags.add_requested(account, ADDRESS.id_of(row.id), tag_specifications)
    return _summary(account, row)


@action("network DELETE /floatingips/{id}")
def release_address(
    account: Account, allocation_id: str = "", public_ip: str = "", network_border_group: str = ""
) -> None:
    public_ips.check_border_group(account, network_border_group)
    row = _get(account, allocation_id, public_ip)
    if public_ip:
        raise invalid("You must specify an allocation id when releasing a VPC elastic IP address")
    if row.port_id:
        raise AwsError("InvalidIPAddress.InUse", f"Address {row.address} is in use.")
    floating_ips.delete(account.caller, row.id)
    account.forget(allocation_id)


@action(_UPDATE)
def associate_address(
    account: Account,
    allocation_id: str = "",
    public_ip: str = "",
    instance_id: str = "",
    network_interface_id: str = "",
    private_ip_address: str = "",
    allow_reassociation: bool = True,
) -> Item:
    row, port = _get(account, allocation_id, public_ip), _port(account, instance_id, network_interface_id)
    if row.port_id not in (None, port.id) and not allow_reassociation:
        raise AwsError("Resource.AlreadyAssociated", f"The address is already associated by {association_id_of(row)}.")
    if row.port_id:
        topology.unmanaged(PortRow.known("id", row.port_id))
    fixed_ip = public_ips.prepare(account, port, row.network_id, private_ip_address)
    for other in FloatingIpRow.where("port_id = ? AND fixed_ip = ? AND id != ?", port.id, fixed_ip, row.id):
        floating.release(other)
    changes = floating_ips.FloatingIpChanges(port_id=port.id, fixed_ip_address=fixed_ip)
    return {"AssociationId": association_id_of(floating_ips.update(account.caller, row.id, changes).row)}


@action(_UPDATE)
def disassociate_address(account: Account, association_id: str = "", public_ip: str = "") -> None:
    if association_id:
        row = next((one for one in account.all(ADDRESS).values() if association_id_of(one) == association_id), None)
        if row is None:
            raise AwsError("InvalidAssociationID.NotFound", f"The association ID '{association_id}' does not exist")
    elif not (row := _get(account, "", public_ip)).port_id:
        raise invalid(f"The address {public_ip} is not associated.")
    topology.unmanaged(PortRow.known("id", row.port_id))
    floating_ips.update(account.caller, row.id, floating_ips.FloatingIpChanges(port_id=None))


@action()
def describe_addresses(
    account: Account, query: Query, allocation_ids: Sequence[str] = (), public_ips: Sequence[str] = ()
) -> Item:
    named = [ADDRESS.id_of(_by_ip(account, one, "InvalidAddress.NotFound").id) for one in public_ips]
    items = {id: _describe(account, id, row) for id, row in account.select(ADDRESS, [*allocation_ids, *named]).items()}
    return query.page("Addresses", items, "domain")


@action(fixed={"Attribute": ("domain-name",)})
def describe_addresses_attribute(account: Account, query: Query, allocation_ids: Sequence[str] = ()) -> Item:
    """Report that the addresses have no reverse DNS record."""
    rows = account.select(ADDRESS, allocation_ids)
    return query.page("Addresses", {id: {"AllocationId": id, "PublicIp": row.address} for id, row in rows.items()}, "")


def association_id_of(row: FloatingIpRow) -> str | None:
    return derived_id("eipassoc", row.id, row.port_id, row.fixed_ip) if row.port_id else None


def _get(account: Account, allocation_id: str, public_ip: str) -> FloatingIpRow:
    if allocation_id and public_ip:
        raise bad_combination("You may specify public IP or allocation id, but not both in the same call")
    if not (allocation_id or public_ip):
        raise missing("AllocationId")
    return account.get(ADDRESS, allocation_id) if allocation_id else _by_ip(account, public_ip, "AuthFailure")


def _by_ip(account: Account, address: str, not_found: str) -> FloatingIpRow:
    try:
        IPv4Address(address)
    except ValueError:
        raise invalid(f"Invalid value '{address}' for PublicIp. Not a valid IPv4 address.") from None
    for row in account.all(ADDRESS).values():
        if row.address == address:
            return row
    raise AwsError(not_found, f"The address '{address}' does not belong to you.")


def _port(account: Account, instance_id: str, interface_id: str) -> PortRow:
    if interface_id:
        return topology.unmanaged(account.get(kinds.INTERFACE, interface_id))
    if not instance_id:
        raise missing("InstanceId")
    if len(ports := server_ports.rows_of(require_local(account.get(kinds.INSTANCE, instance_id)).uuid)) != 1:
        raise AwsError("InvalidInstanceID", f"{instance_id} has {len(ports)} interfaces. Specify an interface ID.")
    return ports[0]


def _summary(account: Account, row: FloatingIpRow) -> Item:
    origin = {"Domain": "vpc", "PublicIpv4Pool": "amazon", "NetworkBorderGroup": account.region}
    return {"AllocationId": ADDRESS.id_of(row.id), "PublicIp": row.address, **origin}


def _describe(account: Account, id: str, row: FloatingIpRow) -> Item:
    item = _summary(account, row) | {"Tags": tags.shown(account, id)}
    if not row.port_id:
        return item
    server = InstanceRow.one("uuid", PortRow.known("id", row.port_id).device_id)
    return item | {
        "AssociationId": association_id_of(row),
        "InstanceId": server and kinds.instance_id(server),
        "NetworkInterfaceId": kinds.INTERFACE.id_of(row.port_id),
        "NetworkInterfaceOwnerId": account.id,
        "PrivateIpAddress": row.fixed_ip,
    }
