"""Subnets. Each one that EC2 creates has a network of its own, which is attached to the VPC's router."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Network

from nova0.controller.db.network_tables import SubnetRow
from nova0.controller.ec2 import kinds, permissions, public_ips, zones
from nova0.controller.ec2.account import Account, Item, in_use, missing
from nova0.controller.ec2.actions import dhcp_options, route_tables, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import SUBNET
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import addresses, allocation
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.network.service import networks, routers, subnets

PREFIX_LENGTHS = range(16, 29)
_FILTERS = (
    "availability-zone availability-zone-id available-ip-address-count cidr-block cidr=CidrBlock cidrBlock=CidrBlock "
    "default-for-az defaultForAz=DefaultForAz map-public-ip-on-launch owner-id state subnet-arn subnet-id vpc-id "
    "availabilityZone=AvailabilityZone"
)


@action("network POST /subnets")
def create_subnet(
    account: Account,
    vpc_id: str,
    cidr_block: str,
    availability_zone: str = "",
    availability_zone_id: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    vpc, cidr = account.get(kinds.VPC, vpc_id), IPv4Network(permissions.checked_range(cidr_block, 4))
    if cidr.prefixlen not in PREFIX_LENGTHS or not cidr.subnet_of(IPv4Network(vpc.data["cidr"])):
        raise AwsError("InvalidSubnet.Range", f"The CIDR '{cidr_block}' is invalid.")
    if any(cidr.overlaps(IPv4Network(row.cidr)) for row in in_vpc(account, vpc_id).values()):
        raise AwsError("InvalidSubnet.Conflict", f"The CIDR '{cidr_block}' conflicts with another subnet")
    name = availability_zone or availability_zone_id
    zone = (name, zones.resolve(account, name)) if name else None
    [network] = networks.create(account.caller, networks.NetworkSpec(name=f"{vpc_id} {cidr}"))
    spec = subnets.SubnetSpec(
        network_id=network.row.id,
        name=f"{vpc_id} {cidr}",
        cidr=str(cidr),
        allocation_pools=[{"start": str(cidr[4]), "end": str(cidr[-2])}],  # AWS reserves the first four addresses.
        dns_nameservers=dhcp_options.name_servers(account, vpc_id),
    )
    [row] = subnets.create(account.caller, spec)
    if "router" in vpc.data:
        routers.add_interface(account.caller, vpc.data["router"], subnet_id=row.id)
    id = account.save(SUBNET.id_of(row.id), vpc=vpc_id, zone=zone).id
    tags.add_requested(account, id, tag_specifications)
    return {"Subnet": _describe(account, id, row)}


@action("network DELETE /subnets/{id}")
def delete_subnet(account: Account, subnet_id: str) -> None:
    row = account.get(SUBNET, subnet_id)
    if FloatingIpRow.where("port_id IN (SELECT port_id FROM fixed_address WHERE subnet_id = ?) LIMIT 1", row.id):
        raise in_use(subnet_id)
    route_tables.apply(account, kinds.vpc_of(account, subnet_id))  # This drops the routes to deleted interfaces.
    for router in public_ips.routers_of(row):
        routers.remove_interface(account.caller, router.id, subnet_id=row.id)
    subnets.delete(account.caller, row.id)
    if "vpc" in account.record(subnet_id).data and not allocation.subnets_of(row.network_id):
        networks.delete(account.caller, row.network_id)
    account.forget(subnet_id)


@action()
def describe_subnets(account: Account, query: Query, subnet_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, id, row) for id, row in account.select(SUBNET, subnet_ids).items()}
    return query.page("Subnets", items, _FILTERS)


@action(fixed={"PrivateDnsHostnameTypeOnLaunch": ("resource-name",)})
def modify_subnet_attribute(account: Account, subnet_id: str, map_public_ip_on_launch: Item | None = None) -> None:
    account.get(SUBNET, subnet_id)
    if map_public_ip_on_launch is not None:
        if "Value" not in map_public_ip_on_launch:
            raise missing("MapPublicIpOnLaunch.Value")
        account.save(subnet_id, public_ips=map_public_ip_on_launch["Value"])


def in_vpc(account: Account, vpc_id: str) -> dict[str, SubnetRow]:
    return {id: row for id, row in account.select(SUBNET, ()).items() if kinds.vpc_of(account, id) == vpc_id}


def default_id(account: Account) -> str | None:
    """Return the oldest subnet of the default VPC. The project's own subnets come before shared ones."""
    rows = in_vpc(account, kinds.default_vpc_id(account))
    return min(rows, key=lambda id: rows[id].project_id != account.project_id, default=None)


def maps_public_ips(account: Account, id: str) -> bool:
    """Return whether new instances get a public address. The default subnet does that if the cloud can provide one."""
    if (chosen := account.record(id).data.get("public_ips")) is not None:
        return bool(chosen)
    network_id = public_ips.find_network_id(account) if id == default_id(account) else None
    return network_id is not None and public_ips.can_reach(account, account.get(SUBNET, id), network_id)


def _describe(account: Account, id: str, row: SubnetRow) -> Item:
    zone = zones.shown(account, id, None)
    return {
        "SubnetId": id,
        "SubnetArn": f"arn:aws:ec2:{account.region}:{account.id}:subnet/{id}",
        "VpcId": kinds.vpc_of(account, id),
        "OwnerId": account.id,
        "State": "available",
        "CidrBlock": row.cidr,
        "AvailableIpAddressCount": addresses.free_count(row),
        "AvailabilityZone": zone,
        "AvailabilityZoneId": (account.record(id).data.get("zone") or [zone])[-1],
        "DefaultForAz": id == default_id(account),
        "MapPublicIpOnLaunch": maps_public_ips(account, id),
        "AssignIpv6AddressOnCreation": False,
        "EnableDns64": False,
        "Ipv6Native": False,
        "Ipv6CidrBlockAssociationSet": [],
        "Tags": tags.shown(account, id),
    }
