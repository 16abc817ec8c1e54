"""Network interfaces, which are ports."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import FixedAddressRow, PortRow
from nova0.controller.ec2 import kinds, public_ips, topology, transaction, zones
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing, rows_in
from nova0.controller.ec2.actions import (
    addresses,
    dhcp_options,
    interface_addresses,
    route_tables,
    security_groups,
    tags,
)
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import GROUP, INTERFACE, SUBNET
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.network import server_ports
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.network.service import floating_ips, port_removal, ports, server_interfaces
from nova0.controller.network.service.port_specs import PortChanges, PortSpec
from nova0.controller.servers.instances import require_local

ANY_SOURCE = ("0.0.0.0/0", "::/0")  # These allowed address pairs disable the source and destination check.
UPDATE = "network PUT /ports/{id}"
_FILTERS = (
    "group-id=Groups.GroupId group-name=Groups.GroupName addresses.primary=PrivateIpAddresses.Primary "
    "addresses.private-ip-address=PrivateIpAddresses.PrivateIpAddress "
    "addresses.association.owner-id=PrivateIpAddresses.Association.IpOwnerId "
    "addresses.association.public-ip=PrivateIpAddresses.Association.PublicIp"
)


@action("network POST /ports", members={"Ipv6Addresses": "Ipv6Address"}, fixed={"InterfaceType": ("interface",)})
def create_network_interface(
    account: Account,
    subnet_id: str,
    description: str = "",
    groups: Sequence[str] = (),
    private_ip_address: str = "",
    private_ip_addresses: Sequence[Item] = (),
    secondary_private_ip_address_count: int = 0,
    ipv6_addresses: Sequence[Item] = (),
    ipv6_address_count: int | None = None,
    tag_specifications: Sequence[Item] = (),
    client_token: str = "",
) -> Item:
    subnet, vpc_id = account.get(SUBNET, subnet_id), kinds.vpc_of(account, subnet_id)
    ipv4 = interface_addresses.ipv4(
        subnet, private_ip_address, private_ip_addresses, secondary_private_ip_address_count
    )
    spec = PortSpec(
        network_id=subnet.network_id,
        description=description,
        security_groups=security_groups.for_interface(account, vpc_id, groups),
        fixed_ips=ipv4 + interface_addresses.ipv6(account, subnet_id, ipv6_addresses, ipv6_address_count),
        extra_dhcp_opts=dhcp_options.port_options(account, vpc_id) or None,
    )
    [port] = ports.create(account.caller, spec)
    id = INTERFACE.id_of(port.row.id)
    tags.add_requested(account, id, tag_specifications)
    item = describe(account, [port.row])[id] | {"Status": "pending"}
    return {"NetworkInterface": item, "ClientToken": client_token or None}


@action("network DELETE /ports/{id}")
def delete_network_interface(account: Account, network_interface_id: str) -> None:
    port = account.get(INTERFACE, network_interface_id)
    if port.device_id:
        raise invalid(f"Network interface '{network_interface_id}' is currently in use.")
    vpc_id = vpc_of(account, port)
    port_removal.delete(account.caller, port.id)
    account.forget(network_interface_id)
    route_tables.apply(account, vpc_id)


@action(fixed={"IncludeManagedResources": (True,)})
def describe_network_interfaces(account: Account, query: Query, network_interface_ids: Sequence[str] = ()) -> Item:
    items = describe(account, list(account.select(INTERFACE, network_interface_ids).values()))
    return query.page("NetworkInterfaces", items, _FILTERS, tags="TagSet")


@action("compute POST /servers/{id}/os-interface")
def attach_network_interface(account: Account, network_interface_id: str, instance_id: str, device_index: int) -> Item:
    port, server = account.get(INTERFACE, network_interface_id), require_local(account.get(kinds.INSTANCE, instance_id))
    if port.device_id:
        raise AwsError("InvalidNetworkInterface.InUse", f"Interface: [{network_interface_id}] in use.")
    if device_index < 0 or device_index in [_index(account, one) for one in server_ports.rows_of(server.uuid)]:
        raise invalid(f"Instance '{instance_id}' cannot get an interface at device index '{device_index}'.")
    server_interfaces.attach(account.caller, server.uuid, port_id=port.id)
    account.save(network_interface_id, index=(server.uuid, device_index))
    account.after_commit.append(lambda caller: transaction.wait_for_server(caller, server.uuid))
    return {"AttachmentId": _attachment_id(port), "NetworkCardIndex": 0}


@action("compute DELETE /servers/{id}/os-interface/{id}", fixed={"Force": (True,)})
def detach_network_interface(account: Account, attachment_id: str) -> None:
    port = _attached(account, attachment_id)
    if _index(account, port) == 0:
        raise AwsError("OperationNotPermitted", "The network interface at device index 0 cannot be detached.")
    ports.set_deleted_with_server(account.caller, port.id, False)  # The interface must outlive its attachment.
    server_interfaces.detach(account.caller, port.device_id, port.id)
    account.after_commit.append(lambda caller: transaction.wait_for_server(caller, port.device_id))


@action()
def describe_network_interface_attribute(account: Account, network_interface_id: str, attribute: str = "") -> Item:
    if not attribute:
        raise bad_combination("No attributes specified.")
    port = account.get(INTERFACE, network_interface_id)
    item = describe(account, [port])[network_interface_id]
    is_public = public_ips.automatic(port) or account.record(network_interface_id).data.get("wants_public_ip")
    values: dict[str, Item] = {
        "associatePublicIpAddress": {"AssociatePublicIpAddress": bool(is_public)},
        "attachment": {"Attachment": item["Attachment"]},
        "description": {"Description": {"Value": item["Description"]}},
        "groupSet": {"Groups": item["Groups"]},
        "sourceDestCheck": {"SourceDestCheck": {"Value": item["SourceDestCheck"]}},
    }
    if attribute not in values:
        raise invalid(f"Value ({attribute}) for parameter attribute is invalid. Unknown attribute.")
    return {"NetworkInterfaceId": network_interface_id, **values[attribute]}


@action(UPDATE, members={"Attachment": "AttachmentId DeleteOnTermination"})
def modify_network_interface_attribute(
    account: Account,
    network_interface_id: str,
    attachment: Item | None = None,
    description: Item | None = None,
    groups: Sequence[str] = (),
    source_dest_check: Item | None = None,
    associate_public_ip_address: bool | None = None,
) -> None:
    if (
        sum(map(bool, (attachment, description, groups, source_dest_check, associate_public_ip_address is not None)))
        != 1
    ):
        raise bad_combination("Specify exactly one attribute.")
    port = topology.unmanaged(account.get(INTERFACE, network_interface_id))
    if attachment:
        if len(attachment) < 2:
            raise missing("Attachment.DeleteOnTermination")
        attached = _attached(account, attachment["AttachmentId"])
        ports.set_deleted_with_server(account.caller, attached.id, attachment["DeleteOnTermination"])
    elif description:
        ports.update(account.caller, port.id, PortChanges(description=description["Value"]))
    elif source_dest_check:
        set_source_check(account, port, source_dest_check["Value"])
    elif associate_public_ip_address is not None:
        _set_public_ip(account, port, associate_public_ip_address)
    else:
        set_groups(account, port, groups)


def _set_public_ip(account: Account, port: PortRow, is_wanted: bool) -> None:
    if not port.device_id or _index(account, port) or not (subnet_id := topology.subnet_of(port)):
        raise invalid("AssociatePublicIpAddress applies only to the primary network interface of an instance.")
    if is_wanted:
        public_ips.request(account, port, account.get(SUBNET, subnet_id))
    else:
        account.save(INTERFACE.id_of(port.id), wants_public_ip=None)
        for row in public_ips.automatic(port):
            floating_ips.delete(account.caller, row.id)


def vpc_of(account: Account, port: PortRow) -> str:
    subnet_id = topology.subnet_of(port)
    return kinds.vpc_of(account, subnet_id) if subnet_id else kinds.default_vpc_id(account)


def set_groups(account: Account, port: PortRow, group_ids: Sequence[str]) -> None:
    uuids = security_groups.for_interface(account, vpc_of(account, port), group_ids)
    ports.update(account.caller, port.id, PortChanges(security_groups=uuids))


def set_source_check(account: Account, port: PortRow, is_enabled: bool) -> None:
    pairs = [one for one in port.allowed_address_pairs if one["ip_address"] not in ANY_SOURCE]
    pairs += [] if is_enabled else [{"ip_address": one} for one in ANY_SOURCE]
    ports.update(account.caller, port.id, PortChanges(allowed_address_pairs=pairs))


def summaries(account: Account, rows: list[PortRow]) -> dict[str, Item]:
    """Return the members that instances and interfaces both report, by port UUID."""
    uuids, held, ipv6, public = [row.id for row in rows], defaultdict(list), defaultdict(list), {}
    for one in sorted(rows_in(FixedAddressRow, "port_id", uuids), key=lambda one: one.id):
        if ":" in one.ip_address:
            ipv6[one.port_id].append({"Ipv6Address": one.ip_address, "IsPrimaryIpv6": False})
        else:
            held[one.port_id].append(one)
    for address in rows_in(FloatingIpRow, "port_id", uuids):
        public[address.port_id, address.fixed_ip] = address
    account.preload(INTERFACE.id_of(row.id) for row in rows if row.position)
    names = security_groups.names_by_uuid(account)
    found = {}
    for row in rows:
        subnet_id = SUBNET.id_of(held[row.id][0].subnet_id) if held[row.id] else None
        vpc_id = kinds.vpc_of(account, subnet_id) if subnet_id else kinds.default_vpc_id(account)
        private = [
            {"PrivateIpAddress": one.ip_address, "Primary": not position}
            | {"Association": _association(account, vpc_id, public.get((row.id, one.ip_address)))}
            for position, one in enumerate(held[row.id])
        ]
        attachment = {
            "AttachmentId": _attachment_id(row),
            "DeleteOnTermination": row.made_by_us,
            "Status": "attached",
            "NetworkCardIndex": 0,
        }
        found[row.id] = {
            "NetworkInterfaceId": INTERFACE.id_of(row.id),
            "InterfaceType": "interface",
            "SubnetId": subnet_id,
            "VpcId": vpc_id,
            "OwnerId": account.id,
            "Description": row.description,
            "MacAddress": row.mac_address,
            "Status": "in-use" if row.device_id else "available",
            "SourceDestCheck": row.port_security_enabled
            and all(one["ip_address"] not in ANY_SOURCE for one in row.allowed_address_pairs),
            "Groups": [{"GroupId": GROUP.id_of(uuid), "GroupName": names.get(uuid)} for uuid in row.security_groups],
            "PrivateIpAddress": private[0]["PrivateIpAddress"] if private else None,
            "PrivateIpAddresses": private,
            "Ipv6Addresses": ipv6[row.id],
            "Operator": {"Managed": False},
            "Association": private[0]["Association"] if private else None,
            "Attachment": attachment | {"DeviceIndex": _index(account, row), "AttachTime": timestamp(row.created_at)}
            if row.device_id
            else None,
        }
    return found


def describe(account: Account, rows: list[PortRow]) -> dict[str, Item]:
    items = summaries(account, rows)
    servers = {one.uuid: one for one in rows_in(InstanceRow, "uuid", {row.device_id for row in rows})}
    elastic = {row.address: (id, row) for id, row in account.all(kinds.ADDRESS).items()}
    for row in rows:
        item = items[row.id]
        item |= {"RequesterManaged": False, "TagSet": tags.shown(account, item["NetworkInterfaceId"])}
        item |= zones.members(account, zones.shown(account, item["SubnetId"] or "", None))
        if row.device_owner == topology.NAT_OWNER:
            item |= {"InterfaceType": "nat_gateway", "RequesterManaged": True, "SourceDestCheck": False}
        if server := servers.get(row.device_id):
            item["PrivateDnsName"] = server.hostname
            item["Attachment"] |= {"InstanceId": kinds.instance_id(server), "InstanceOwnerId": account.id}
        for association in (one["Association"] for one in item["PrivateIpAddresses"]):
            if association and association["PublicIp"] in elastic:
                id, address = elastic[association["PublicIp"]]
                association |= {"AllocationId": id, "AssociationId": addresses.association_id_of(address)}
    return {item["NetworkInterfaceId"]: item for item in items.values()}


def _association(account: Account, vpc_id: str, row: FloatingIpRow | None) -> Item | None:
    """The cloud has no public DNS, so the public name is the address itself."""
    if row is None:
        return None
    name = row.address if account.record(vpc_id).data.get("dns_hostnames") else ""
    owner = "amazon" if row.description == floating.AUTOMATIC else account.id
    return {"PublicIp": row.address, "PublicDnsName": name, "IpOwnerId": owner}


def _index(account: Account, port: PortRow) -> int:
    """Return the device index that was requested for the current attachment, or else the port's position."""
    server_id, index = (port.position and account.record(INTERFACE.id_of(port.id)).data.get("index")) or (None, 0)
    return int(index if server_id == port.device_id else port.position)


def _attachment_id(port: PortRow) -> str:
    return INTERFACE.id_of(port.id).replace("-", "-attach-")


def _attached(account: Account, attachment_id: str) -> PortRow:
    port = account.find(INTERFACE, attachment_id.replace("-attach-", "-"))
    if port is None or not port.device_id or _attachment_id(port) != attachment_id:
        raise AwsError("InvalidAttachmentID.NotFound", f"The attachment ID '{attachment_id}' does not exist")
    return topology.unmanaged(port)
