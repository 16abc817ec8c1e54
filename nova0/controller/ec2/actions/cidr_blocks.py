"""The additional CIDR blocks of VPCs and subnets. A subnet's IPv6 block is a DHCPv6 subnet on the same network."""

from __future__ import annotations

import secrets
from ipaddress import IPv6Network, ip_network

from nova0.controller.db.network_tables import SubnetRow
from nova0.controller.ec2 import isolation, permissions, public_ips, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, derived_id, invalid, unsupported
from nova0.controller.ec2.actions import network_acls, route_tables, security_groups
from nova0.controller.ec2.kinds import SUBNET, VPC, vpc_of
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network import addresses
from nova0.controller.network.service import routers, subnets
from nova0.objects.network.routers import UNIQUE_LOCAL

MAX_BLOCKS = 5  # This limit applies to each IP version of a VPC.
PREFIX_LENGTHS = {4: range(16, 29), 6: range(44, 61, 4)}


@action()
def associate_vpc_cidr_block(
    account: Account,
    vpc_id: str,
    cidr_block: str = "",
    ipv6_cidr_block: str = "",
    amazon_provided_ipv6_cidr_block: bool = False,
    ipv6_cidr_block_network_border_group: str = "",
) -> Item:
    vpc, pool = account.get(VPC, vpc_id), None
    public_ips.check_border_group(account, ipv6_cidr_block_network_border_group)
    if amazon_provided_ipv6_cidr_block:
        if ipv6_cidr_block:
            raise bad_combination("Specify either AmazonProvidedIpv6CidrBlock or Ipv6CidrBlock.")
        ipv6_cidr_block, pool = str(IPv6Network((b"\xfd" + secrets.token_bytes(5) + bytes(10), 56))), "Amazon"
    cidr = checked_for_vpc(cidr_block, ipv6_cidr_block)
    present = topology.ranges_of(vpc, topology.version_of(cidr))
    if topology.overlaps(cidr, present):
        raise AwsError("CidrConflict", f"The CIDR '{cidr}' conflicts with another block of {vpc_id}.")
    if len(present) >= MAX_BLOCKS:
        raise AwsError("CidrLimitExceeded", f"A VPC can have at most {MAX_BLOCKS} CIDR blocks of each IP version.")
    vpc = account.save(vpc_id, blocks=vpc.data.get("blocks", {}) | {cidr: pool})
    if not present:
        if "router" not in vpc.data:
            raise unsupported("IPv6 CIDR blocks in the default VPC")
        isolation.require_hosts("An IPv6 CIDR block")
        network_acls.allow_ipv6(account, vpc_id)
        security_groups.allow_ipv6(account, vpc_id)
    return _vpc_result(account, vpc, cidr, "associating")


@action()
def disassociate_vpc_cidr_block(account: Account, association_id: str) -> Item:
    blocks = {_id(vpc.id, cidr): (vpc, cidr) for vpc in account.all(VPC).values() for cidr in topology.ranges_of(vpc)}
    if association_id not in blocks:
        raise AwsError("InvalidVpcCidrBlockAssociationID.NotFound", f"The ID '{association_id}' does not exist")
    vpc, cidr = blocks[association_id]
    if cidr == vpc.data["cidr"]:
        raise AwsError("OperationNotPermitted", f"The primary CIDR block of {vpc.id} cannot be disassociated.")
    if topology.overlaps(cidr, _subnet_ranges(account, vpc.id, topology.version_of(cidr))):
        raise AwsError("InvalidCidrBlock.InUse", f"The VPC {vpc.id} has a subnet within {cidr}.")
    result = _vpc_result(account, vpc, cidr, "disassociating")
    account.save(vpc.id, blocks={one: pool for one, pool in vpc.data["blocks"].items() if one != cidr})
    return result


@action("network POST /subnets")
def associate_subnet_cidr_block(account: Account, subnet_id: str, ipv6_cidr_block: str) -> Item:
    subnet, vpc = account.get(SUBNET, subnet_id), account.get(VPC, vpc_of(account, subnet_id))
    if topology.ipv6_subnet(account, subnet_id):
        raise AwsError("CidrLimitExceeded", f"The subnet {subnet_id} already has an IPv6 CIDR block.")
    cidr = checked_for_subnet(account, vpc, ipv6_cidr_block, 6)
    spec = subnets.SubnetSpec(
        network_id=subnet.network_id,
        name=f"{vpc.id} {cidr}",
        cidr=str(cidr),
        ip_version=6,
        ipv6_ra_mode="dhcpv6-stateful",
        ipv6_address_mode="dhcpv6-stateful",
        gateway_ip=str(cidr[1]),
        allocation_pools=pools(cidr),
    )
    [row] = subnets.create(account.caller, spec)
    routers.add_interface(account.caller, vpc.data["router"], subnet_id=row.id)
    account.save(subnet_id, ipv6=row.id)
    return {"SubnetId": subnet_id, "Ipv6CidrBlockAssociation": describe(subnet_id, row.cidr, "associating")}


@action("network DELETE /subnets/{id}")
def disassociate_subnet_cidr_block(account: Account, association_id: str) -> Item:
    for id in account.select(SUBNET, ()):
        if (row := topology.ipv6_subnet(account, id)) and _id(id, row.cidr) == association_id:
            if account.record(id).data.get("assigns_ipv6"):
                raise invalid(f"Turn off AssignIpv6AddressOnCreation of {id} first.")
            route_tables.apply(account, vpc_of(account, id))  # This drops the routes to deleted interfaces.
            remove(account, row)
            return {"SubnetId": id, "Ipv6CidrBlockAssociation": describe(id, row.cidr, "disassociating")}
    raise AwsError("InvalidSubnetCidrBlockAssociationID.NotFound", f"The ID '{association_id}' does not exist")


def checked_for_vpc(ipv4: str, ipv6: str = "") -> str:
    cidr = permissions.either_range("CidrBlock", ipv4, ipv6)
    if ip_network(cidr).prefixlen not in PREFIX_LENGTHS[topology.version_of(cidr)]:
        raise AwsError("InvalidVpc.Range", f"The CIDR '{ipv4 or ipv6}' is invalid.")
    return str(addresses.range_for_guests("CidrBlock", cidr))


def checked_for_subnet(account: Account, vpc: RecordRow, text: str, version: int) -> addresses.Range:
    cidr = ip_network(permissions.checked_range(text, version))
    lengths = PREFIX_LENGTHS[4] if version == 4 else range(44, 65, 4)
    if cidr.prefixlen not in lengths or not topology.is_within(str(cidr), topology.ranges_of(vpc)):
        raise AwsError("InvalidSubnet.Range", f"The CIDR '{text}' is invalid.")
    if version == 6 and cidr.prefixlen != 64:
        raise unsupported("IPv6 CIDR blocks for subnets with a prefix other than /64")
    if topology.overlaps(str(cidr), _subnet_ranges(account, vpc.id, version)):
        raise AwsError("InvalidSubnet.Conflict", f"The CIDR '{text}' conflicts with another subnet")
    return cidr


def pools(cidr: addresses.Range) -> list[addresses.Pool]:
    return [{"start": str(cidr[4]), "end": str(cidr[-2])}]  # AWS reserves the first four addresses and the last.


def remove(account: Account, row: SubnetRow) -> None:
    """Detach one block of a subnet from its routers, and delete it."""
    for router in public_ips.routers_of(row):
        routers.remove_interface(account.caller, router.id, subnet_id=row.id)
    subnets.delete(account.caller, row.id)


def describe(owner_id: str, cidr: str, state: str = "associated") -> Item:
    """Return the association of a block with a VPC or a subnet."""
    item = {"AssociationId": _id(owner_id, cidr)}
    if ":" not in cidr:
        return item | {"CidrBlock": cidr, "CidrBlockState": {"State": state}}
    scope = "private" if topology.is_within(cidr, [UNIQUE_LOCAL]) else "public"
    return item | {"Ipv6CidrBlock": cidr, "Ipv6CidrBlockState": {"State": state}, "Ipv6AddressAttribute": scope}


def describe_ipv6(account: Account, vpc: RecordRow, cidr: str, state: str = "associated") -> Item:
    pool = vpc.data["blocks"][cidr]
    origin = {"Ipv6Pool": pool, "IpSource": "amazon" if pool else "byoip", "NetworkBorderGroup": account.region}
    return describe(vpc.id, cidr, state) | origin


def _vpc_result(account: Account, vpc: RecordRow, cidr: str, state: str) -> Item:
    if ":" in cidr:
        return {"VpcId": vpc.id, "Ipv6CidrBlockAssociation": describe_ipv6(account, vpc, cidr, state)}
    return {"VpcId": vpc.id, "CidrBlockAssociation": describe(vpc.id, cidr, state)}


def _id(owner_id: str, cidr: str) -> str:
    return derived_id(f"{owner_id.partition('-')[0]}-cidr-assoc", owner_id, cidr)


def _subnet_ranges(account: Account, vpc_id: str, version: int) -> list[str]:
    found = topology.subnets_in(account, vpc_id)
    rows = [row if version == 4 else topology.ipv6_subnet(account, id) for id, row in found.items()]
    return [row.cidr for row in rows if row]
