"""Tests the networking actions of EC2 with boto3, on a simulated cloud that starts without an external network."""

from functools import partial

import pytest

from nova0.controller.ec2.actions.absent_resources import KINDS
from nova0.testing import EphemeralCloud
from tests.aws.clouds import error_of, running
from tests.aws.vpcs import Vpc, where
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with running(tmp_path_factory.mktemp("vpc")) as made:
        yield made


@pytest.fixture
def ec2(account):
    return account.ec2


def routes(vpc):
    return vpc.ec2.describe_route_tables(RouteTableIds=[vpc.private_table])["RouteTables"][0]["Routes"]


def ipv6_of(interface):
    return [one["Ipv6Address"] for one in interface["Ipv6Addresses"]]


def test_a_nat_gateway_holds_its_address_and_subnet_until_it_is_deleted(cloud, ec2):
    vpc = Vpc(ec2)
    nat, ip = vpc.nat_gateway()
    vpc.route("0.0.0.0/0", NatGatewayId=nat)
    ec2.create_tags(Resources=[nat], Tags=[{"Key": "Name", "Value": "out"}])
    [shown] = ec2.describe_nat_gateways(Filter=where("tag:Name", "out") + where("state", "available"))["NatGateways"]
    [own], [address] = shown["NatGatewayAddresses"], ec2.describe_addresses()["Addresses"]
    assert (own["PublicIp"], own["PrivateIp"], own["AssociationId"]) == (ip, "10.0.1.4", address["AssociationId"])
    [interface] = ec2.describe_network_interfaces(Filters=where("interface-type", "nat_gateway"))["NetworkInterfaces"]
    assert interface["NetworkInterfaceId"] == address["NetworkInterfaceId"] == own["NetworkInterfaceId"]
    allocation = {"AllocationId": address["AllocationId"]}
    for call, parameters, code in (
        (ec2.release_address, allocation, "InvalidIPAddress.InUse"),
        (ec2.create_nat_gateway, allocation | {"SubnetId": vpc.public}, "Resource.AlreadyAssociated"),
        (ec2.create_nat_gateway, {"SubnetId": vpc.public}, "MissingParameter"),
        (ec2.disassociate_address, {"PublicIp": ip}, "OperationNotPermitted"),
        (ec2.delete_subnet, {"SubnetId": vpc.public}, "DependencyViolation"),
        (ec2.detach_internet_gateway, {"InternetGatewayId": vpc.gateway, "VpcId": vpc.id}, "DependencyViolation"),
        (partial(vpc.route, "64:ff9b::/96"), {"NatGatewayId": nat}, "UnsupportedOperation"),
        (partial(Vpc(ec2).route, "0.0.0.0/0"), {"NatGatewayId": nat}, "InvalidParameterValue"),
        (cloud.account().ec2.delete_nat_gateway, {"NatGatewayId": nat}, "NatGatewayNotFound"),
    ):
        assert error_of(call, **parameters) == code
    assert (routes(vpc)[1]["NatGatewayId"], routes(vpc)[1]["State"]) == (nat, "active")
    ec2.delete_nat_gateway(NatGatewayId=nat)
    assert (ec2.describe_nat_gateways()["NatGateways"][0]["State"], routes(vpc)[1]["State"]) == ("deleted", "blackhole")
    ec2.release_address(**allocation)
    ec2.delete_subnet(SubnetId=vpc.public)


def test_a_purge_removes_a_vpc_with_all_kinds_of_gateway(cloud, account):
    vpc = Vpc(account.ec2, ipv6=True)
    vpc.route("0.0.0.0/0", NatGatewayId=vpc.nat_gateway()[0])
    vpc.route("::/0", EgressOnlyInternetGatewayId=vpc.egress_only_gateway())
    id = cloud.admin.post("nova0", "/operations/purge", {"project_id": account.project_id})["operation"]["id"]
    wait_until(lambda: cloud.admin.get("nova0", f"/operations/{id}")["operation"]["status"] == "done", "the purge ends")
    for kind in ("ports", "floatingips", "subnets"):
        assert cloud.admin.get("network", f"/{kind}", project_id=account.project_id)[kind] == []


def test_interfaces_get_and_lose_ipv6_addresses(account, ec2):
    vpc = Vpc(ec2, ipv6=True)
    named = str(vpc.ipv6[(2 << 64) + 99])
    for wanted, count in (({}, 1), ({"Ipv6AddressCount": 0}, 0), ({"Ipv6AddressCount": 2}, 2)):
        wanted["SubnetId"] = vpc.public
        for instance in (account.run(**wanted), account.run(NetworkInterfaces=[wanted | {"DeviceIndex": 0}])):
            assert len(ipv6_of(instance["NetworkInterfaces"][0])) == count
    made = ec2.create_network_interface(SubnetId=vpc.private, Ipv6Addresses=[{"Ipv6Address": named}])[
        "NetworkInterface"
    ]
    nic = {"NetworkInterfaceId": made["NetworkInterfaceId"]}
    assert (ipv6_of(made), made["PrivateIpAddress"], made["VpcId"]) == ([named], "10.0.2.4", vpc.id)
    vpc.route("2001:db8::/32", **nic)
    added = ec2.assign_ipv6_addresses(**nic, Ipv6AddressCount=4)["AssignedIpv6Addresses"]
    assert error_of(ec2.assign_ipv6_addresses, **nic, Ipv6AddressCount=1) == "PrivateIpAddressLimitExceeded"
    ec2.assign_private_ip_addresses(**nic, SecondaryPrivateIpAddressCount=1)
    assert (
        error_of(ec2.unassign_private_ip_addresses, **nic, PrivateIpAddresses=["10.0.2.4"]) == "InvalidParameterValue"
    )
    ec2.unassign_ipv6_addresses(**nic, Ipv6Addresses=[named.upper()])
    [shown] = ec2.describe_network_interfaces(Filters=where("ipv6-addresses.ipv6-address", added[0]))[
        "NetworkInterfaces"
    ]
    assert (ipv6_of(shown), shown["PrivateIpAddress"], len(shown["PrivateIpAddresses"])) == (added, "10.0.2.4", 2)
    [router] = account.openstack.get("network", "/routers", name=vpc.id)["routers"]
    assert router["routes"] == [{"destination": "2001:db8::/32", "nexthop": added[0]}]


def test_blocks_are_associated_with_an_existing_vpc_and_removed(ec2):
    vpc = Vpc(ec2)
    add = partial(ec2.associate_vpc_cidr_block, VpcId=vpc.id)
    add_to_subnet = partial(ec2.associate_subnet_cidr_block, SubnetId=vpc.private)
    assert error_of(add_to_subnet, Ipv6CidrBlock="2001:db8::/64") == "InvalidSubnet.Range"
    outer = add(Ipv6CidrBlock="2001:db8::/56")["Ipv6CidrBlockAssociation"]["AssociationId"]
    inner = add_to_subnet(Ipv6CidrBlock="2001:db8::/64")["Ipv6CidrBlockAssociation"]["AssociationId"]
    assert error_of(add_to_subnet, SubnetId=vpc.public, Ipv6CidrBlock="2001:db8::/64") == "InvalidSubnet.Conflict"
    assert vpc.default_group()["IpPermissionsEgress"][0]["Ipv6Ranges"] == [{"CidrIpv6": "::/0"}]
    assert routes(vpc)[1]["DestinationIpv6CidrBlock"] == "2001:db8::/56"
    assert ipv6_of(ec2.create_network_interface(SubnetId=vpc.private)["NetworkInterface"]) == []
    assert error_of(ec2.disassociate_vpc_cidr_block, AssociationId=outer) == "InvalidCidrBlock.InUse"
    ec2.disassociate_subnet_cidr_block(AssociationId=inner)
    ec2.disassociate_vpc_cidr_block(AssociationId=outer)
    assert error_of(add, CidrBlock="10.0.9.0/24") == "CidrConflict"
    for number in range(1, 5):
        add(CidrBlock=f"10.{number}.0.0/16")
    assert error_of(add, CidrBlock="10.5.0.0/16") == "CidrLimitExceeded"
    ec2.create_subnet(VpcId=vpc.id, CidrBlock="10.4.1.0/24")
    [shown] = ec2.describe_vpcs(VpcIds=[vpc.id])["Vpcs"]
    assert (len(shown["CidrBlockAssociationSet"]), shown["Ipv6CidrBlockAssociationSet"]) == (5, [])


def test_a_public_address_needs_an_internet_gateway_and_can_be_turned_off(account, ec2):
    vpc = Vpc(ec2, ipv6=True)
    gateway = vpc.egress_only_gateway()
    [shown] = ec2.describe_egress_only_internet_gateways()["EgressOnlyInternetGateways"]
    assert (shown["EgressOnlyInternetGatewayId"], shown["Attachments"][0]["VpcId"]) == (gateway, vpc.id)
    ec2.detach_internet_gateway(InternetGatewayId=vpc.gateway, VpcId=vpc.id)
    instance = account.run(SubnetId=vpc.public)
    id, nic = instance["InstanceId"], {"NetworkInterfaceId": instance["NetworkInterfaces"][0]["NetworkInterfaceId"]}
    allocation = ec2.allocate_address(NetworkBorderGroup="us-east-1", PublicIpv4Pool="amazon")["AllocationId"]
    assert error_of(ec2.associate_address, AllocationId=allocation, **nic) == "Gateway.NotAttached"
    ec2.modify_network_interface_attribute(**nic, AssociatePublicIpAddress=True)
    assert "PublicIpAddress" not in account.instance(id)
    ec2.attach_internet_gateway(InternetGatewayId=vpc.gateway, VpcId=vpc.id)
    assert "PublicIpAddress" in account.instance(id)
    ec2.modify_network_interface_attribute(**nic, AssociatePublicIpAddress=False)
    assert "PublicIpAddress" not in account.instance(id)


def test_a_network_acl_stores_only_entries_that_allow_everything(ec2):
    acl = {"NetworkAclId": ec2.describe_network_acls()["NetworkAcls"][0]["NetworkAclId"], "Egress": False}
    associate = partial(ec2.replace_network_acl_association, NetworkAclId=acl["NetworkAclId"])
    id = ec2.describe_network_acls()["NetworkAcls"][0]["Associations"][0]["NetworkAclAssociationId"]
    assert associate(AssociationId=id)["NewAssociationId"] == id
    assert error_of(associate, AssociationId="aclassoc-1") == "InvalidAssociationID.NotFound"
    allow = acl | {"RuleNumber": 100, "Protocol": "-1", "RuleAction": "allow"}
    create = partial(ec2.create_network_acl_entry, **allow, CidrBlock="0.0.0.0/0")
    assert error_of(create) == "NetworkAclEntryAlreadyExists"
    for narrower in ({"RuleAction": "deny"}, {"Protocol": "6"}, {"CidrBlock": "10.0.0.0/8"}):
        assert error_of(create, RuleNumber=1, **narrower) == "UnsupportedOperation"
    ec2.replace_network_acl_entry(**allow, Ipv6CidrBlock="::/0")
    assert ec2.describe_network_acls(Filters=where("entry.ipv6-cidr", "::/0"))["NetworkAcls"]
    ec2.delete_network_acl_entry(**acl, RuleNumber=100)
    assert error_of(ec2.delete_network_acl_entry, **acl, RuleNumber=100) == "InvalidNetworkAclEntry.NotFound"
    for number in range(1, 41):
        create(RuleNumber=number)
    assert error_of(create) == "NetworkAclEntryLimitExceeded"


def test_a_rule_keeps_its_id_and_tags_and_changes_for_both_ip_versions(account, ec2):
    vpc = Vpc(ec2, ipv6=True)
    group = {"GroupId": ec2.create_security_group(GroupName="web", Description="web", VpcId=vpc.id)["GroupId"]}
    tags, ssh = [{"Key": "a", "Value": "b"}], {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22}
    wanted = [ssh | {"ToPort": last, "UserIdGroupPairs": [group | {"VpcId": vpc.id}]} for last in (22, 23)]
    specifications = [{"ResourceType": "security-group-rule", "Tags": tags}]
    made = ec2.authorize_security_group_ingress(**group, IpPermissions=wanted, TagSpecifications=specifications)
    first, second = (one["SecurityGroupRuleId"] for one in made["SecurityGroupRules"])

    def modify(**values):
        ec2.modify_security_group_rules(
            **group, SecurityGroupRules=[{"SecurityGroupRuleId": first, "SecurityGroupRule": ssh | values}]
        )

    assert error_of(modify, ToPort=23, ReferencedGroupId=group["GroupId"]) == "InvalidPermission.Duplicate"
    assert error_of(modify, CidrIpv4="10.0.0.0/8") == "InvalidParameterValue"
    modify(ToPort=80, ReferencedGroupId=group["GroupId"])
    by_id = {"SecurityGroupRuleDescriptions": [{"SecurityGroupRuleId": first, "Description": "one"}]}
    assert error_of(ec2.update_security_group_rule_descriptions_egress, **group, **by_id).endswith("NotFound")
    ec2.update_security_group_rule_descriptions_ingress(**group, **by_id)
    wanted[1]["UserIdGroupPairs"][0]["Description"] = "two"
    ec2.update_security_group_rule_descriptions_ingress(**group, IpPermissions=wanted[1:])
    rules = ec2.describe_security_group_rules(Filters=where("group-id", group["GroupId"]))["SecurityGroupRules"][2:]
    shown = [(one["SecurityGroupRuleId"], one["ToPort"], one["Description"], one["Tags"]) for one in rules]
    assert shown == [(first, 80, "one", tags), (second, 23, "two", tags)]
    [revoked] = ec2.revoke_security_group_ingress(**group, SecurityGroupRuleIds=[second])["RevokedSecurityGroupRules"]
    assert revoked["ReferencedGroupId"] == group["GroupId"]
    stored = account.openstack.get("network", "/security-group-rules", protocol="tcp")["security_group_rules"]
    assert sorted((one["ethertype"], one["port_range_max"]) for one in stored) == [("IPv4", 80), ("IPv6", 80)]


def test_every_listed_zone_works_by_its_name_and_by_its_id(ec2):
    vpc_id = ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    zones = [(one["ZoneName"], one["ZoneId"]) for one in ec2.describe_availability_zones()["AvailabilityZones"]]
    assert (zones[0], zones[5:]) == (("us-east-1a", "use1-az1"), [("us-east-1f", "use1-az6"), ("nova", "nova")])
    for number, (name, id) in enumerate(zones, 100):
        assert ec2.describe_availability_zones(ZoneIds=[id], Filters=where("zone-name", name))["AvailabilityZones"]
        subnet = ec2.create_subnet(VpcId=vpc_id, CidrBlock=f"172.31.{number}.0/24", AvailabilityZoneId=id)["Subnet"]
        assert (subnet["AvailabilityZone"], subnet["AvailabilityZoneId"]) == (name, id)
    assert error_of(ec2.describe_availability_zones, ZoneNames=["us-east-1g"]) == "InvalidParameterValue"
    offered = ec2.describe_instance_type_offerings(
        LocationType="availability-zone", Filters=where("instance-type", "t3.nano")
    )
    assert {one["Location"] for one in offered["InstanceTypeOfferings"]} == dict(zones).keys()
    small = where("burstable-performance-supported", "true") + where("memory-info.size-in-mib", "512")
    types = ec2.describe_instance_types(Filters=small)["InstanceTypes"]
    assert [one["InstanceType"] for one in types] == ["t2.nano", "t3.nano", "t3a.nano", "t8i.nano"]


def test_absent_kinds_of_resource_have_empty_lists(ec2):
    for kind, (parameters, code) in KINDS.items():
        describe = getattr(ec2, f"describe_{kind}")
        assert [value for name, value in describe().items() if name != "ResponseMetadata"] == [[]]
        assert error_of(describe, **{parameters.split()[0].title().replace("_", ""): ["x-1"]}) == code
    assert ec2.describe_vpc_endpoints(Filters=where("vpc-id", "vpc-1"))["VpcEndpoints"] == []


def test_an_instance_takes_its_zone_and_its_host_name_type_from_its_subnet(account, ec2):
    vpc_id = ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc_id, CidrBlock="172.31.99.0/24", AvailabilityZone="us-east-1b")["Subnet"][
        "SubnetId"
    ]
    named = [{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "web"}]}]
    run, modify = (
        partial(account.run, SubnetId=subnet, TagSpecifications=named),
        partial(ec2.modify_subnet_attribute, SubnetId=subnet),
    )
    assert run()["PrivateDnsName"] == "web"
    modify(EnableResourceNameDnsARecordOnLaunch={"Value": True})
    assert run()["PrivateDnsName"].startswith("i-")
    modify(PrivateDnsHostnameTypeOnLaunch="ip-name")
    assert error_of(run) == "UnsupportedOperation"
    modify(EnableResourceNameDnsARecordOnLaunch={"Value": False})
    assert run()["PrivateDnsName"].startswith("ip-172-31-99-")
    in_zone = where("availability-zone-id", "use1-az2")
    assert (
        len(ec2.describe_instances(Filters=in_zone)["Reservations"])
        == len(ec2.describe_volumes(Filters=in_zone)["Volumes"])
        == 3
    )


def test_filters_match_values_that_the_response_omits(account, ec2):
    ec2.create_security_group(GroupName="web", Description="web")
    [group] = ec2.describe_security_groups(Filters=where("ip-permission.group-name", "default"))["SecurityGroups"]
    account.run()
    id, address = account.run()["InstanceId"], ec2.allocate_address()["AllocationId"]
    ec2.associate_address(InstanceId=id, AllocationId=address)
    [found] = ec2.describe_instances(Filters=where("network-interface.association.allocation-id", address))[
        "Reservations"
    ]
    assert (group["GroupName"], found["Instances"][0]["InstanceId"]) == ("default", id)


@pytest.mark.once
def test_an_ephemeral_cloud_without_an_external_network_gets_none():
    with EphemeralCloud(external_network=False) as cloud:
        assert error_of(cloud.boto3_session().client("ec2").allocate_address) == "InsufficientAddressCapacity"
