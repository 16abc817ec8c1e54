"""Subnets. Each one that EC2 creates has a network of its own, which is attached to the VPC's router."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_network

from nova0.controller.db.network_tables import SubnetRow
from nova0.controller.ec2 import kinds, public_ips, topology, zones
from nova0.controller.ec2.account import Account, Item, bad_combination, in_use, invalid, missing, unsupported
from nova0.controller.ec2.actions import cidr_blocks, dhcp_options, route_tables, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import SUBNET
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import addresses, allocation
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.network.service import networks, routers, subnets

_FILTERS = "cidr=CidrBlock cidrBlock=CidrBlock defaultForAz=DefaultForAz availabilityZone=AvailabilityZone"


@action("network POST /subnets")
def create_subnet(
    account: Account,
    vpc_id: str,
    cidr_block: str,
    availability_zone: str = "",
    availability_zone_id: str = "",
    ipv6_cidr_block: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    vpc = account.get(kinds.VPC, vpc_id)
    cidr = cidr_blocks.checked_for_subnet(account, vpc, cidr_block, 4)
    name = zones.name_of(account, availability_zone or availability_zone_id)
    zone = (name, zones.resolve(account, name)) if name else None
    if zone and availability_zone_id and zones.resolve(account, availability_zone_id) != zone[1]:
        raise bad_combination("AvailabilityZone and AvailabilityZoneId select different zones.")
    [network] = networks.create(account.caller, networks.NetworkSpec(name=f"{vpc_id} {cidr}"))
    spec = subnets.SubnetSpec(
        network_id=network.row.id,
        name=f"{vpc_id} {cidr}",
        cidr=str(cidr),
        allocation_pools=cidr_blocks.pools(cidr),
        dns_nameservers=dhcp_options.name_servers(account, vpc_id),
    )
    [row] = subnets.create(account.caller, spec)
    if "router" in vpc.data:
        routers.add_interface(account.caller, vpc.data["router"], subnet_id=row.id)
    id = account.save(SUBNET.id_of(row.id), vpc=vpc_id, zone=zone).id
    if ipv6_cidr_block:
        cidr_blocks.associate_subnet_cidr_block(account, id, ipv6_cidr_block)
    route_tables.connect_to_nat_gateways(account, vpc)
    tags.add_requested(account, id, tag_specifications)
    return {"Subnet": _describe(account, id, row)}


@action("network POST /subnets")
def create_default_subnet(account: Account, availability_zone: str = "", availability_zone_id: str = "") -> Item:
    """Create a zone's default subnet in the first free /20, and attach it to the first default subnet's router."""
    if not (zone := zones.name_of(account, availability_zone or availability_zone_id)):
        raise missing("AvailabilityZone")
    if (first := default_id(account, zone)) and zones.shown(account, first, None) == zone:
        raise AwsError(
            "DefaultSubnetAlreadyExistsInAvailabilityZone", f"'{first}' is already the default subnet in {zone}."
        )
    vpc_id = kinds.default_vpc_id(account)
    rows = topology.subnets_in(account, vpc_id)
    blocks = map(str, ip_network(kinds.DEFAULT_VPC["cidr"]).subnets(new_prefix=20))
    cidr = next((one for one in blocks if not topology.overlaps(one, (row.cidr for row in rows.values()))), None)
    if cidr is None:
        raise AwsError("InvalidSubnet.Conflict", "The default VPC has no free /20 block. Delete one of its subnets.")
    id = create_subnet(account, vpc_id, cidr, availability_zone, availability_zone_id)["Subnet"]["SubnetId"]
    row = account.get(SUBNET, account.save(id, default_for=zone).id)
    for router in public_ips.routers_of(rows[first]) if first else ():
        if router.project_id == account.project_id and not public_ips.routers_of(row):
            routers.add_interface(account.caller, router.id, subnet_id=row.id)
    return {"Subnet": _describe(account, id, row)}


@action("network DELETE /subnets/{id}")
def delete_subnet(account: Account, subnet_id: str) -> None:
    row = account.get(SUBNET, subnet_id)
    if FloatingIpRow.where("port_id IN (SELECT port_id FROM fixed_address WHERE subnet_id = ?) LIMIT 1", row.id):
        raise in_use(subnet_id)
    route_tables.apply(account, kinds.vpc_of(account, subnet_id))  # This drops the routes to deleted interfaces.
    for block in filter(None, (topology.ipv6_subnet(account, subnet_id), row)):
        cidr_blocks.remove(account, block)
    if "vpc" in account.record(subnet_id).data and not allocation.subnets_of(row.network_id):
        networks.delete(account.caller, row.network_id)
    account.forget(subnet_id)


@action()
def describe_subnets(account: Account, query: Query, subnet_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, id, row) for id, row in account.select(SUBNET, subnet_ids).items()}
    return query.page("Subnets", items, _FILTERS)


@action()
def modify_subnet_attribute(
    account: Account,
    subnet_id: str,
    map_public_ip_on_launch: Item | None = None,
    assign_ipv6_address_on_creation: Item | None = None,
    enable_resource_name_dns_a_record_on_launch: Item | None = None,
    enable_resource_name_dns_aaaa_record_on_launch: Item | None = None,
    private_dns_hostname_type_on_launch: str = "",
) -> None:
    account.get(SUBNET, subnet_id)
    flags = {
        "public_ips": map_public_ip_on_launch,
        "assigns_ipv6": assign_ipv6_address_on_creation,
        "a_record": enable_resource_name_dns_a_record_on_launch,
        "aaaa_record": enable_resource_name_dns_aaaa_record_on_launch,
    }
    if {} in flags.values():
        raise missing("Value")
    changes = {key: flag["Value"] for key, flag in flags.items() if flag}
    if changes.get("assigns_ipv6") and not topology.ipv6_subnet(account, subnet_id):
        raise invalid(f"The subnet {subnet_id} has no IPv6 CIDR block.")
    if private_dns_hostname_type_on_launch:
        if private_dns_hostname_type_on_launch not in ("ip-name", "resource-name"):
            raise invalid("PrivateDnsHostnameTypeOnLaunch must be ip-name or resource-name.")
        changes["hostname_type"] = private_dns_hostname_type_on_launch
    account.save(subnet_id, **changes)


def hostname_type(account: Account, id: str, requested: str | None) -> str | None:
    """Return the host name type of a new instance. Only its host name resolves, so DNS records for its ID need that."""
    data = account.record(id).data
    chosen = requested or data.get("hostname_type")
    if not (data.get("a_record") or data.get("aaaa_record")):
        return chosen
    if chosen == "ip-name":
        raise unsupported(f"the host name type ip-name in {id}, which enables DNS records for resource names")
    return "resource-name"


def default_id(account: Account, zone: str = "") -> str | None:
    """Return the default subnet that was created for a zone name, or else the oldest subnet of the default VPC.

    The project's own subnets come before shared ones, and the default subnets of other zones come last.
    """
    rows = topology.subnets_in(account, kinds.default_vpc_id(account))

    def rank(id: str) -> tuple[bool, ...]:
        default_for = account.record(id).data.get("default_for")
        return default_for != zone, bool(default_for), rows[id].project_id != account.project_id

    return min(rows, key=rank, default=None)


def _is_default(account: Account, id: str) -> bool:
    return "default_for" in account.record(id).data or id == default_id(account)


def maps_public_ips(account: Account, id: str) -> bool:
    """Return whether new instances get a public address. A default subnet does that if the cloud can provide one."""
    if (chosen := account.record(id).data.get("public_ips")) is not None:
        return bool(chosen)
    network_id = public_ips.find_network_id(account) if _is_default(account, id) else None
    return network_id is not None and public_ips.can_reach(account, account.get(SUBNET, id), network_id)


def _describe(account: Account, id: str, row: SubnetRow) -> Item:
    zone, data, ipv6 = zones.shown(account, id, None), account.record(id).data, topology.ipv6_subnet(account, id)
    return {
        "SubnetId": id,
        "SubnetArn": kinds.arn(account, SUBNET, id),
        "VpcId": kinds.vpc_of(account, id),
        "OwnerId": account.id,
        "State": "available",
        "CidrBlock": row.cidr,
        "AvailableIpAddressCount": addresses.free_count(row),
        **zones.members(account, zone),
        "DefaultForAz": _is_default(account, id),
        "MapPublicIpOnLaunch": maps_public_ips(account, id),
        "AssignIpv6AddressOnCreation": bool(ipv6 and data.get("assigns_ipv6")),
        "EnableDns64": False,
        "Ipv6Native": False,
        "Ipv6CidrBlockAssociationSet": [cidr_blocks.describe(id, ipv6.cidr)] if ipv6 else [],
        "MapCustomerOwnedIpOnLaunch": False,
        "PrivateDnsNameOptionsOnLaunch": {
            "HostnameType": data.get("hostname_type", "ip-name"),
            "EnableResourceNameDnsARecord": data.get("a_record", False),
            "EnableResourceNameDnsAAAARecord": data.get("aaaa_record", False),
        },
        "BlockPublicAccessStates": {"InternetGatewayBlockMode": "off"},
        "Tags": tags.shown(account, id),
    }
