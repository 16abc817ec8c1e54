"""VPCs. A VPC is a router, and the default VPC contains all networks that EC2 did not create."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from nova0.controller.ec2 import isolation, kinds, topology
from nova0.controller.ec2.account import (
    Account,
    Item,
    bad_combination,
    in_use,
    invalid,
    random_id,
    unsupported,
)
from nova0.controller.ec2.actions import cidr_blocks, dhcp_options, route_tables, security_groups, subnets, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import VPC
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import Conflict
from nova0.controller.network import quotas, resources
from nova0.controller.network.service import routers
from nova0.controller.network.service import security_groups as group_service

DEFAULT_SUBNET_CIDR = "172.31.0.0/20"
_FILTERS = "isDefault=IsDefault cidr=CidrBlock cidr-block cidrBlock=CidrBlock"


@action("network POST /routers", fixed={"InstanceTenancy": ("default",)})
def create_vpc(
    account: Account,
    cidr_block: str,
    ipv6_cidr_block: str = "",
    amazon_provided_ipv6_cidr_block: bool = False,
    ipv6_cidr_block_network_border_group: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    id, cidr = random_id("vpc"), cidr_blocks.checked_for_vpc(cidr_block)
    [router] = routers.create(account.caller, routers.RouterSpec(name=id, description=f"EC2 VPC {cidr}"))
    account.save(id, cidr=cidr, router=router.row.id)
    _create_parts(account, id, {})
    if any(ipv6 := (ipv6_cidr_block, amazon_provided_ipv6_cidr_block, ipv6_cidr_block_network_border_group)):
        cidr_blocks.associate_vpc_cidr_block(account, id, "", *ipv6)
    tags.add_requested(account, id, tag_specifications)
    return {"Vpc": _describe(account, account.record(id)) | {"State": "pending"}}


def create_default(account: Account) -> None:
    """Create the default VPC, with a subnet if the project has none and its quota allows one."""
    id = kinds.default_vpc_id(account)
    if account.record(id).data:
        return
    account.save(id, **kinds.DEFAULT_VPC)
    _create_parts(account, id, {"0.0.0.0/0": account.save(random_id("igw"), vpc=id).id})
    needs_subnet = False
    with suppress(Conflict):
        quotas.check(resources.NETWORK, account.project_id)
        quotas.check(resources.SUBNET, account.project_id)
        needs_subnet = subnets.default_id(account) is None
    if needs_subnet:
        subnets.create_subnet(account, id, DEFAULT_SUBNET_CIDR)


@action("network DELETE /routers/{id}")
def delete_vpc(account: Account, vpc_id: str) -> None:
    vpc = account.get(VPC, vpc_id)
    if "router" not in vpc.data:
        raise unsupported("deleting the default VPC")
    groups = security_groups.in_vpc(account, vpc_id)
    gateways, egress_gateways, tables, acls = (
        [row.id for row in topology.parts(account, kind, vpc_id)]
        for kind in (kinds.GATEWAY, kinds.EGRESS_GATEWAY, kinds.ROUTE_TABLE, kinds.NETWORK_ACL)
    )
    has_groups = any(security_groups.name_of(account, row) != security_groups.DEFAULT for row in groups)
    if topology.subnets_in(account, vpc_id) or gateways or egress_gateways or len(tables) > 1 or has_groups:
        raise in_use(vpc_id)
    for row in groups:
        group_service.delete(account.caller, row.id)
    routers.delete(account.caller, vpc.data["router"])
    account.forget(vpc_id, *tables, *acls, *(kinds.GROUP.id_of(row.id) for row in groups))


@action()
def describe_vpcs(account: Account, query: Query, vpc_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(VPC, vpc_ids).items()}
    return query.page("Vpcs", items, _FILTERS)


@action()
def describe_vpc_attribute(account: Account, vpc_id: str, attribute: str) -> Item:
    values = {
        "enableDnsHostnames": account.get(VPC, vpc_id).data.get("dns_hostnames", False),
        "enableDnsSupport": account.get(VPC, vpc_id).data.get("dns_support", True),
        "enableNetworkAddressUsageMetrics": False,
    }
    if attribute not in values:
        raise invalid(f"Value ({attribute}) for parameter attribute is invalid. Unknown attribute.")
    return {"VpcId": vpc_id, f"E{attribute[1:]}": {"Value": values[attribute]}}


@action()
def modify_vpc_attribute(
    account: Account, vpc_id: str, enable_dns_hostnames: Item | None = None, enable_dns_support: Item | None = None
) -> None:
    has_dns = account.get(VPC, vpc_id).data.get("dns_support", True)
    if enable_dns_hostnames and enable_dns_support:
        raise bad_combination("Only one attribute can be modified at a time.")
    if enable_dns_support and enable_dns_support["Value"] != has_dns:
        if has_dns:
            isolation.require_hosts("Turning off enableDnsSupport")
        account.save(vpc_id, dns_support=not has_dns)
        dhcp_options.apply_name_servers(account, vpc_id)
    if enable_dns_hostnames:
        account.save(vpc_id, dns_hostnames=enable_dns_hostnames["Value"])


def _create_parts(account: Account, vpc_id: str, routes: dict[str, str]) -> None:
    route_tables.create_main(account, vpc_id, routes)
    account.save(random_id("acl"), vpc=vpc_id)
    security_groups.create_default(account, vpc_id)


def _describe(account: Account, vpc: RecordRow) -> Item:
    """Subnets outside the VPC's range, which come from the Network API, appear as secondary CIDR blocks."""
    own, rows = topology.ranges_of(vpc, 4), topology.subnets_in(account, vpc.id).values()
    others = [row.cidr for row in rows if not topology.is_within(row.cidr, own)]
    return {
        "VpcId": vpc.id,
        "OwnerId": account.id,
        "State": "available",
        "CidrBlock": own[0],
        "CidrBlockAssociationSet": [cidr_blocks.describe(vpc.id, cidr) for cidr in dict.fromkeys(own + others)],
        "Ipv6CidrBlockAssociationSet": [
            cidr_blocks.describe_ipv6(account, vpc, cidr) for cidr in topology.ranges_of(vpc, 6)
        ],
        "BlockPublicAccessStates": {"InternetGatewayBlockMode": "off"},
        "DhcpOptionsId": vpc.data.get("dhcp_options", dhcp_options.NONE),
        "InstanceTenancy": "default",
        "IsDefault": "router" not in vpc.data,
        "Tags": tags.shown(account, vpc.id),
    }
